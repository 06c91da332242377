//! Arithmetic, comparisons, logic, and IPv4 ranges.

use std::net::Ipv4Addr;

use kelson_common::cidr::{self, Ipv4Net};
use serde_json::{Value, json};

use super::call::Call;
use crate::template::fault::Outcome;

pub fn call(call: &Call<'_>) -> Outcome<Option<Value>> {
    let checked = |result: Option<Value>, expected: &str| result.map_or_else(|| call.wrong(expected), Ok);
    let arithmetic = |apply: fn(i64, i64) -> Option<i64>| {
        checked(apply(call.int(0)?, call.int(1)?).map(Value::from), "a result in 64 bits, and no division by 0")
    };
    let order = || match call.arguments {
        [Value::String(one), Value::String(other)] => Ok(one.cmp(other)),
        _ => Ok(call.int(0)?.cmp(&call.int(1)?)),
    };
    let range =
        || cidr::parse_ipv4(call.text(0)?).map_or_else(|| call.wrong("an IPv4 range"), |range| Ok(range.trunc()));
    Ok(Some(match (call.name, call.arguments) {
        ("true", []) => true.into(),
        ("false", []) => false.into(),
        ("null", []) => Value::Null,
        ("not", [Value::Bool(flag)]) => (!flag).into(),
        ("bool", [Value::Bool(flag)]) => (*flag).into(),
        ("bool", [Value::Number(_)]) => (call.int(0)? != 0).into(),
        ("bool", [_]) => checked(call.text(0)?.to_lowercase().parse().ok().map(Value::Bool), "true or false")?,
        ("int", [Value::String(text)]) => checked(text.trim().parse::<i64>().ok().map(Value::from), "digits")?,
        ("int", [_]) => call.int(0)?.into(),
        ("float", [value]) => {
            let number = value.as_f64().or_else(|| value.as_str()?.parse().ok());
            checked(number.filter(|number| number.is_finite()).map(Value::from), "a number")?
        }
        ("equals", [one, other]) => (one == other).into(),
        ("less", [_, _]) => order()?.is_lt().into(),
        ("lessorequals", [_, _]) => order()?.is_le().into(),
        ("greater", [_, _]) => order()?.is_gt().into(),
        ("greaterorequals", [_, _]) => order()?.is_ge().into(),
        ("add", [_, _]) => arithmetic(i64::checked_add)?,
        ("sub", [_, _]) => arithmetic(i64::checked_sub)?,
        ("mul", [_, _]) => arithmetic(i64::checked_mul)?,
        ("div", [_, _]) => arithmetic(i64::checked_div)?,
        ("mod", [_, _]) => arithmetic(i64::checked_rem)?,
        ("min" | "max", [first, ..]) => {
            let all = first.as_array().map_or(call.arguments, Vec::as_slice);
            let all = all.iter().map(Value::as_i64).collect::<Option<Vec<i64>>>().unwrap_or_default().into_iter();
            checked(if call.name == "min" { all.min() } else { all.max() }.map(Value::from), "integers")?
        }
        ("parsecidr", [_]) => {
            let range = range()?;
            let first = range.hosts().next();
            let last = range.hosts().next_back();
            json!({
                "network": range.network(), "netmask": range.netmask(), "broadcast": range.broadcast(),
                "firstUsable": first, "lastUsable": last, "cidr": range.prefix_len(),
            })
        }
        ("cidrsubnet", [_, _, _]) => {
            checked(subnet(range()?, call.int(1)?, call.int(2)?), "a subnet within the range")?
        }
        ("cidrhost", [_, _]) => {
            let range = range()?;
            let at = u32::try_from(call.int(1)?).ok();
            let host = at.and_then(|at| range.hosts().next()?.to_bits().checked_add(at)).map(Ipv4Addr::from_bits);
            let host = host.filter(|host| Some(*host) <= range.hosts().next_back());
            checked(host.map(|host| json!(host)), "a host within the range")?
        }
        _ => return Ok(None),
    }))
}

fn subnet(range: Ipv4Net, prefix: i64, at: i64) -> Option<Value> {
    let prefix = u8::try_from(prefix).ok().filter(|prefix| (range.prefix_len()..=32).contains(prefix))?;
    let offset = u64::from(u32::try_from(at).ok()?) << (32 - prefix);
    let first = Ipv4Addr::from_bits(range.network().to_bits().checked_add(u32::try_from(offset).ok()?)?);
    range.contains(&first).then(|| format!("{first}/{prefix}").into())
}
