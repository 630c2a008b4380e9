//! Recognises a call on a shared Hit without clap, because the call counts even if its command line is invalid.

use std::ffi::OsString;

use zhit_core::protocol::HitKey;
use zhit_core::session::HitName;

use super::values;

/// The flags that can precede the command, and that take a value.
const GLOBAL_FLAGS: [&str; 4] = ["--cluster", "--host", "--key", "--layout"];

/// The Hit that this command line calls or commits. `variable` is the value of `$ZHIT_HIT`.
pub(super) fn hit_of(words: &[OsString], variable: Option<OsString>) -> Option<HitKey> {
    let words = words.iter().skip(1).take_while(|word| *word != "--");
    let mut words = words.map(|word| word.to_string_lossy()).peekable();
    loop {
        match &*words.next()? {
            "client" => break,
            flag if GLOBAL_FLAGS.contains(&flag) => drop(words.next()),
            flag if flag.starts_with('-') => {}
            _ => return None,
        }
    }
    let mut hit = variable.map(|name| name.to_string_lossy().into_owned());
    let mut is_call = false;
    while let Some(word) = words.next() {
        match word
            .split_once('=')
            .map_or((&*word, None), |(flag, value)| (flag, Some(value)))
        {
            ("--call" | "--new" | "--last", _) => is_call = true,
            ("--local", _) => return None,
            ("--hit", Some(name)) => hit = Some(name.to_owned()),
            // An unset and unquoted variable leaves --hit without a value.
            ("--hit", None) => hit = words.next_if(|next| !next.starts_with('-')).map(String::from).or(hit),
            _ => {}
        }
    }
    let name: HitName = values::parse(&hit.filter(|_| is_call)?).ok()?;
    Some(name.key)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_call_names_its_hit() {
        let [held, other] = [1, 2].map(|byte| HitKey::from_bytes([byte; 16]));
        for (line, hit) in [
            ("client --call f", Some(held)),
            ("-v --host client client --bad --call=f", Some(held)),
            ("client --methods --last", Some(held)),
            ("client --hit --call f", Some(held)),
            ("client --call f --hit OTHER", Some(other)),
            ("client --hit=OTHER --call f", Some(other)),
            ("client --hit bad --call f", None),
            ("client --methods --new a=1", Some(held)),
            ("client --methods", None),
            ("client --call f --local", None),
            ("client --hold -- zhit client --call f", None),
            ("broadcast --pool client --call f", None),
        ] {
            let line = format!("zhit {}", line.replace("OTHER", &format!("alpha/{other}")));
            let words: Vec<OsString> = line.split(' ').map(OsString::from).collect();
            assert_eq!(hit_of(&words, Some(format!("alpha/{held}").into())), hit, "{line}");
        }
    }

    #[test]
    fn all_global_flags_with_a_value_are_listed() {
        let zhit = crate::cli::command();
        let flags = zhit.get_arguments().filter(|flag| flag.get_action().takes_values());
        let flags: Vec<_> = flags.map(|flag| format!("--{}", flag.get_long().unwrap())).collect();
        assert_eq!(flags, GLOBAL_FLAGS);
    }
}
