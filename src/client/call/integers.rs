//! Converts integers of any size between JSON's decimal digits and the hexadecimal digits of the `int` marker.

/// The digits in one limb. The product of a decimal and a hexadecimal limb fits into 64 bits.
const LIMB_DIGITS: u32 = 8;

/// Converts an integer with an optional minus sign from base `FROM` to base `TO`, in quadratic time. `None`: it is not
/// an integer.
pub(super) fn convert<const FROM: u32, const TO: u32>(number: &[u8]) -> Option<String> {
    let digits = number.trim_prefix(b"-");
    if digits.is_empty() {
        return None;
    }
    let limb_base = u64::from(TO).pow(LIMB_DIGITS);
    // The least significant limb comes first.
    let mut limbs = Vec::<u64>::new();
    for group in digits.chunks(LIMB_DIGITS as usize) {
        let scale = u64::from(FROM).pow(group.len() as u32);
        let mut carry = 0;
        for digit in group {
            carry = carry * u64::from(FROM) + u64::from(char::from(*digit).to_digit(FROM)?);
        }
        for limb in &mut limbs {
            carry += *limb * scale;
            *limb = carry % limb_base;
            carry /= limb_base;
        }
        while carry > 0 {
            limbs.push(carry % limb_base);
            carry /= limb_base;
        }
    }
    let mut text = String::new();
    for limb in limbs.iter().rev() {
        for place in (0..LIMB_DIGITS).rev() {
            text.push(char::from_digit(*limb as u32 / TO.pow(place) % TO, TO)?);
        }
    }
    let sign = if digits.len() < number.len() { "-" } else { "" };
    Some(match text.trim_start_matches('0') {
        "" => "0".to_owned(),
        text => format!("{sign}{text}"),
    })
}
