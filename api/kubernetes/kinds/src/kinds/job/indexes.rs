//! Lists of completion indexes in their text form, such as `1,3-5`.

use std::ops::RangeInclusive;

use crate::validate::error::quote;

type Interval = RangeInclusive<i64>;

fn parts(indexes: &str) -> impl Iterator<Item = &str> {
    indexes.split(',').filter(move |_| !indexes.is_empty())
}

fn ascending(previous: i64, current: i64) -> Result<(), String> {
    if previous < current {
        return Ok(());
    }
    Err(format!("non-increasing order, previous: {previous}, current: {current}"))
}

fn interval(part: &str, completions: i64) -> Result<Interval, String> {
    let index = |text: &str| match text.parse::<i64>() {
        Ok(index) if index < completions => Ok(index),
        Ok(_) => Err(format!("too large index: {}", quote(text))),
        Err(_) => Err(format!("cannot convert string to integer for index: {}", quote(text))),
    };
    match part.split_once('-') {
        None => index(part).map(|only| only..=only),
        Some((_, rest)) if rest.contains('-') => {
            let rule = "an index interval can have at most two parts separated by '-'";
            Err(format!("the fragment {} violates the requirement that {rule}", quote(part)))
        }
        Some((first, last)) => {
            let first = index(first)?;
            let last = index(last)?;
            ascending(first, last).map(|()| first..=last)
        }
    }
}

/// The number of indexes in an ascending list, or what is wrong with it.
pub(super) fn count(indexes: &str, completions: i64) -> Result<i64, String> {
    let mut last = -1;
    let mut count = 0;
    for part in parts(indexes) {
        let (start, end) = interval(part, completions)?.into_inner();
        ascending(last, start)?;
        (last, count) = (end, count + end - start + 1);
    }
    Ok(count)
}

/// The first index that two ascending lists share. Malformed parts are left out.
pub(super) fn first_shared(one: &str, other: &str, completions: i64) -> Option<i64> {
    let [mut one, mut other] =
        [one, other].map(|list| parts(list).filter_map(move |part| interval(part, completions).ok()).peekable());
    loop {
        let left = one.peek()?;
        let right = other.peek()?;
        let start = *left.start().max(right.start());
        if start <= *left.end().min(right.end()) {
            return Some(start);
        }
        if left.start() < right.start() {
            one.next()
        } else {
            other.next()
        };
    }
}
