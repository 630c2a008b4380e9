//! Shortens floats. C servers send 17 digits and must go on doing so, because replays compare their bytes.

/// Every decimal number with this many digits survives the trip through a double, so none has needless digits.
const EXACT_DIGITS: usize = f64::DIGITS as usize;

/// The shortest text in the same notation that reads back as the same double. `None`: `written` is that text, or is
/// not a float.
pub(super) fn shortest(written: &[u8]) -> Option<String> {
    if written.len() <= EXACT_DIGITS {
        return None;
    }
    let written = str::from_utf8(written)
        .ok()
        .filter(|text| text.contains(['.', 'e', 'E']))?;
    let number = written.parse::<f64>().ok().filter(|number| number.is_finite())?;
    let text = if written.contains(['e', 'E']) {
        let text = format!("{number:e}");
        let (digits, exponent) = text.split_once('e')?;
        // C and Python both write a sign and at least two digits.
        format!("{digits}e{:+03}", exponent.parse::<i32>().ok()?)
    } else if number.fract() == 0.0 {
        format!("{number}.0")
    } else {
        number.to_string()
    };
    (text.len() < written.len()).then_some(text)
}
