//! Checks that each shell completes the names of the running cluster's pools, workers and Hits.

use harness::Test;
use support::host::Host;

use crate::documents::bash;
use crate::test;

/// Replaces `timeout` with a script that retries until zhit prints some names. The completions normally wait only 0.3 s
/// for zhit, which waits 0.1 s for the cluster, and that is too short on a busy machine.
const PATIENT: &str = r#"
    mkdir bin; PATH=$PWD/bin:$PATH
    printf '%s\n' '#!/bin/sh' 'shift 3' 'for try in $(seq 100); do "$@" | grep . && break; done' >bin/timeout; chmod +x bin/timeout"#;

/// Completes words as bash does after Tab.
const BASH: &str = r#"
    source "$COMPLETIONS/zhit.bash"
    complete_last() { COMP_WORDS=("$@"); COMP_CWORD=$(($# - 1)); _zhit_names zhit "${!#}"; echo "${COMPREPLY[*]}"; }
    complete_last zhit client --pool pag
    complete_last zhit ping alpha/
    complete_last zhit client --close ''
    complete_last zhit worker --stop-f"#;

const FISH: &str = r#"
    fish --no-config -c '
        source "$COMPLETIONS/zhit.fish"
        for line in "client --pool pag" "ping alpha/" "client --close " "worker --stop-f"
            complete -C "zhit $line" | string replace -r "\t.*" ""
        end'"#;

/// Types into a pseudo-terminal, because completion needs zsh's line editor. Ctrl-X prints the completed line.
const ZSH: &str = r#"
    cat > try.zsh <<'END'
    zmodload zsh/zpty
    zpty shell zsh -f -i
    zpty -w shell 'fpath=("$COMPLETIONS" $fpath); autoload -U compinit; compinit -u -D; stty -echo'
    zpty -w shell 'show() { print -r "<$BUFFER>"; BUFFER= }; zle -N show; bindkey "^X" show; PS1=; print -r "rea""dy"'
    zpty -r shell output '*ready*'
    for line in "client --pool pag" "client --pool=pag" "ping alpha/" "client --close " "worker --stop-f"; do
        zpty -w -n shell "zhit $line"$'\t\x18'
        zpty -r shell output '*<zhit *>*'
        print -r -- ${${output##*<zhit }%%>*}
    done
END
    zsh -f try.zsh"#;

pub(crate) fn trials() -> Vec<Test> {
    vec![
        test(&["bash"], names_are_completed_in_bash),
        test(&["bash", "script"], paths_are_completed_in_bash),
        test(&["fish"], names_are_completed_in_fish),
        test(&["zsh"], names_are_completed_in_zsh),
    ]
}

/// Runs a completion script on a host with one pool, one worker and one Hit. Returns the shell's output and the Hit's
/// id.
fn complete(script: &str) -> (String, String) {
    let mut host = Host::new();
    host.start_worker(&["--pool", "pages", "--builtin", "hello"]);
    host.wait_for_slots(1);
    // The shell must not execute the commands in this label.
    let hit = host.client(&["--pool", "pages", "--open", "--label", "$(touch ran) `touch ran`"]);
    let key = hit.run().code(0).text();
    let slot = host.zhit(&["ping", "alpha/w1/1", "--format", "json"]).run().text();
    let slot = slot
        .lines()
        .find(|line| line.contains("\"kind\":\"slot\""))
        .expect("a slot");
    let slot: serde_json::Value = serde_json::from_str(slot).expect("JSON");
    let completions = concat!(env!("CARGO_MANIFEST_DIR"), "/completions");
    let ended = bash(
        &host,
        &format!("{PATIENT}\nexport COMPLETIONS='{completions}'\n{script}"),
    )
    .code(0);
    assert!(!host.room().join("ran").exists());
    host.client(&["--close", key.trim_end()]).run().code(0);
    host.stop();
    let (_, hit) = slot["hit"].as_str().and_then(|hit| hit.split_once('/')).expect("a Hit");
    (ended.text(), hit.to_owned())
}

fn names_are_completed_in_bash() {
    let (text, hit) = complete(BASH);
    assert_eq!(text, format!("pages\nalpha/w1\n{hit}\n--stop-first\n"));
}

fn names_are_completed_in_fish() {
    let (text, hit) = complete(FISH);
    assert_eq!(text, format!("pages\nalpha/w1\n{hit}\n--stop-first\n"));
}

fn names_are_completed_in_zsh() {
    let (text, hit) = complete(ZSH);
    let lines: Vec<&str> = text.lines().map(str::trim_end).collect();
    let close = format!("client --close {hit}");
    let wanted = [
        "client --pool pages",
        "client --pool=pages",
        "ping alpha/w1",
        &close,
        "worker --stop-first",
    ];
    assert_eq!(lines, wanted);
}

fn paths_are_completed_in_bash() {
    let script = r#"
        mkdir 'my configs'; touch 'my configs/a shop.yaml'
        zhit completions bash >rc; echo 'HISTFILE=; zhit() { printf "<%s>" "$@"; }' >>rc
        printf 'zhit ping --layout my\ta\t\nexit\n' | INPUTRC=/dev/null script -qec 'bash --rcfile rc' /dev/null"#;
    let text = bash(&Host::new(), script).code(0).text();
    assert!(text.contains("<--layout><my configs/a shop.yaml>"), "{text}");
}
