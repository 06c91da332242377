//! `uniqueString` and `guid`. They give Azure's results, so that a template names its resources as it does there.

use ring::digest;
use serde_json::Value;

use super::call::Call;
use crate::template::fault::Outcome;

/// Namespace of the UUIDs of `guid`, from its documentation.
const NAMESPACE: u128 = 0x11fb06fb_712d_4ddd_98c7_e71bbd588830;

pub fn call(call: &Call<'_>) -> Outcome<Option<Value>> {
    let joined = || call.texts().map(|texts| texts.join("-"));
    Ok(Some(match call.name {
        "uniquestring" => {
            let hash = u128::from(murmur(joined()?.as_bytes())) << 1;
            let digit = |at: u32| char::from(b"abcdefghijklmnopqrstuvwxyz234567"[(hash >> (5 * at)) as usize % 32]);
            (0..13).rev().map(digit).collect::<String>().into()
        }
        "guid" => {
            let named = [&NAMESPACE.to_be_bytes(), joined()?.as_bytes()].concat();
            let mut bytes = [0; 16];
            bytes.copy_from_slice(&digest::digest(&digest::SHA1_FOR_LEGACY_USE_ONLY, &named).as_ref()[..16]);
            uuid::Builder::from_sha1_bytes(bytes).into_uuid().to_string().into()
        }
        _ => return Ok(None),
    }))
}

/// MurmurHash3 with two lanes of 32 bits.
fn murmur(data: &[u8]) -> u64 {
    const FACTORS: [u32; 2] = [0x239b_961b, 0xab0e_9789];
    const SUMMANDS: [u32; 2] = [0x561c_cd1b, 0x0bca_a747];
    let mut lanes = [0_u32; 2];
    for block in data.chunks(8) {
        for (lane, bytes) in block.chunks(4).enumerate() {
            let word = bytes.iter().rev().fold(0_u32, |word, byte| word << 8 | u32::from(*byte));
            lanes[lane] ^= word.wrapping_mul(FACTORS[lane]).rotate_left([15, 17][lane]).wrapping_mul(FACTORS[1 - lane]);
            if block.len() == 8 {
                let sum = lanes[lane].rotate_left([19, 13][lane]).wrapping_add(lanes[1 - lane]);
                lanes[lane] = sum.wrapping_mul(5).wrapping_add(SUMMANDS[lane]);
            }
        }
    }
    let cross = |lanes: [u32; 2]| [lanes[0].wrapping_add(lanes[1]), lanes[0].wrapping_add(lanes[1].wrapping_mul(2))];
    let finish = |lane: u32| {
        let lane = (lane ^ lane >> 16).wrapping_mul(0x85eb_ca6b);
        let lane = (lane ^ lane >> 13).wrapping_mul(0xc2b2_ae35);
        lane ^ lane >> 16
    };
    let [low, high] = cross(cross(lanes.map(|lane| lane ^ data.len() as u32)).map(finish));
    u64::from(high) << 32 | u64::from(low)
}
