# This file is generated. In zhit's repository, edit src/cli/ or completions/source/, and run:
# ZHIT_GENERATE=1 cargo test --test repository
# Completes names of the running cluster, such as pools. If there are none for this word, or zhit needs too long, _zhit completes it.
_zhit_names() {
    local name
    COMPREPLY=()
    while IFS=$'\t' read -r name _; do
        COMPREPLY+=("$name")
    done < <(timeout -s KILL 0.3 "$1" ping --complete "${COMP_WORDS[@]:1:COMP_CWORD-1}" "$2" 2>/dev/null)
    ((${#COMPREPLY[@]})) || _zhit "$@"
}

_zhit() {
    local i cur prev opts cmd
    COMPREPLY=()
    if [[ "${BASH_VERSINFO[0]}" -ge 4 ]]; then
        cur="$2"
    else
        cur="${COMP_WORDS[COMP_CWORD]}"
    fi
    prev="$3"
    cmd=""
    opts=""

    for i in "${COMP_WORDS[@]:0:COMP_CWORD}"
    do
        case "${cmd},${i}" in
            ",$1")
                cmd="zhit"
                ;;
            zhit,broadcast)
                cmd="zhit__subcmd__broadcast"
                ;;
            zhit,broker)
                cmd="zhit__subcmd__broker"
                ;;
            zhit,check)
                cmd="zhit__subcmd__check"
                ;;
            zhit,client)
                cmd="zhit__subcmd__client"
                ;;
            zhit,completions)
                cmd="zhit__subcmd__completions"
                ;;
            zhit,drain)
                cmd="zhit__subcmd__drain"
                ;;
            zhit,help)
                cmd="zhit__subcmd__help"
                ;;
            zhit,keygen)
                cmd="zhit__subcmd__keygen"
                ;;
            zhit,listen)
                cmd="zhit__subcmd__listen"
                ;;
            zhit,metrics)
                cmd="zhit__subcmd__metrics"
                ;;
            zhit,ping)
                cmd="zhit__subcmd__ping"
                ;;
            zhit,reload)
                cmd="zhit__subcmd__reload"
                ;;
            zhit,resume)
                cmd="zhit__subcmd__resume"
                ;;
            zhit,serve)
                cmd="zhit__subcmd__serve"
                ;;
            zhit,status)
                cmd="zhit__subcmd__ping"
                ;;
            zhit,top)
                cmd="zhit__subcmd__top"
                ;;
            zhit,worker)
                cmd="zhit__subcmd__worker"
                ;;
            zhit__subcmd__help,broadcast)
                cmd="zhit__subcmd__help__subcmd__broadcast"
                ;;
            zhit__subcmd__help,broker)
                cmd="zhit__subcmd__help__subcmd__broker"
                ;;
            zhit__subcmd__help,check)
                cmd="zhit__subcmd__help__subcmd__check"
                ;;
            zhit__subcmd__help,client)
                cmd="zhit__subcmd__help__subcmd__client"
                ;;
            zhit__subcmd__help,completions)
                cmd="zhit__subcmd__help__subcmd__completions"
                ;;
            zhit__subcmd__help,drain)
                cmd="zhit__subcmd__help__subcmd__drain"
                ;;
            zhit__subcmd__help,help)
                cmd="zhit__subcmd__help__subcmd__help"
                ;;
            zhit__subcmd__help,keygen)
                cmd="zhit__subcmd__help__subcmd__keygen"
                ;;
            zhit__subcmd__help,listen)
                cmd="zhit__subcmd__help__subcmd__listen"
                ;;
            zhit__subcmd__help,metrics)
                cmd="zhit__subcmd__help__subcmd__metrics"
                ;;
            zhit__subcmd__help,ping)
                cmd="zhit__subcmd__help__subcmd__ping"
                ;;
            zhit__subcmd__help,reload)
                cmd="zhit__subcmd__help__subcmd__reload"
                ;;
            zhit__subcmd__help,resume)
                cmd="zhit__subcmd__help__subcmd__resume"
                ;;
            zhit__subcmd__help,serve)
                cmd="zhit__subcmd__help__subcmd__serve"
                ;;
            zhit__subcmd__help,top)
                cmd="zhit__subcmd__help__subcmd__top"
                ;;
            zhit__subcmd__help,worker)
                cmd="zhit__subcmd__help__subcmd__worker"
                ;;
            *)
                ;;
        esac
    done

    case "${cmd}" in
        zhit)
            opts="-v -h -V --cluster --host --key --layout --verbose --help --version broker worker client broadcast ping status serve listen top metrics reload drain resume check keygen completions help"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 1 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                --cluster)
                    COMPREPLY=()
                    return 0
                    ;;
                --host)
                    COMPREPLY=()
                    return 0
                    ;;
                --key)
                    COMPREPLY=()
                    return 0
                    ;;
                --layout)
                    COMPREPLY=()
                    return 0
                    ;;
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        zhit__subcmd__broadcast)
            opts="-v -S -N -q -h -V --cluster --host --key --layout --verbose --call --methods --pool --all --to --except --dry-run --expect --strict --no-strict --stream --cancel --batch --batch-wait --in-order --stop-after --skip-unreachable --allow-none --timeout --fold --no-names --quiet --format --json --progress --joblog --interval --liveness --patience --help --version"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 2 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                --cluster)
                    COMPREPLY=()
                    return 0
                    ;;
                --host)
                    COMPREPLY=()
                    return 0
                    ;;
                --key)
                    COMPREPLY=()
                    return 0
                    ;;
                --layout)
                    COMPREPLY=()
                    return 0
                    ;;
                --call)
                    COMPREPLY=()
                    return 0
                    ;;
                --pool)
                    COMPREPLY=()
                    return 0
                    ;;
                --to)
                    COMPREPLY=()
                    return 0
                    ;;
                --except)
                    COMPREPLY=()
                    return 0
                    ;;
                --expect)
                    COMPREPLY=()
                    return 0
                    ;;
                --cancel)
                    COMPREPLY=()
                    return 0
                    ;;
                --batch)
                    COMPREPLY=()
                    return 0
                    ;;
                --batch-wait)
                    COMPREPLY=()
                    return 0
                    ;;
                --stop-after)
                    COMPREPLY=()
                    return 0
                    ;;
                --timeout)
                    COMPREPLY=()
                    return 0
                    ;;
                --format)
                    COMPREPLY=($(compgen -W "text json jsonl" -- "${cur}"))
                    return 0
                    ;;
                --progress)
                    COMPREPLY=($(compgen -W "auto always never" -- "${cur}"))
                    return 0
                    ;;
                --joblog)
                    COMPREPLY=()
                    return 0
                    ;;
                --interval)
                    COMPREPLY=()
                    return 0
                    ;;
                --liveness)
                    COMPREPLY=()
                    return 0
                    ;;
                --patience)
                    COMPREPLY=()
                    return 0
                    ;;
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        zhit__subcmd__broker)
            opts="-v -h -V --cluster --host --key --layout --verbose --takeover --force --stop --grace --interval --liveness --patience --help --version"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 2 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                --cluster)
                    COMPREPLY=()
                    return 0
                    ;;
                --host)
                    COMPREPLY=()
                    return 0
                    ;;
                --key)
                    COMPREPLY=()
                    return 0
                    ;;
                --layout)
                    COMPREPLY=()
                    return 0
                    ;;
                --grace)
                    COMPREPLY=()
                    return 0
                    ;;
                --interval)
                    COMPREPLY=()
                    return 0
                    ;;
                --liveness)
                    COMPREPLY=()
                    return 0
                    ;;
                --patience)
                    COMPREPLY=()
                    return 0
                    ;;
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        zhit__subcmd__check)
            opts="-v -h -V --cluster --host --key --layout --verbose --format --json --no-strict --help --version"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 2 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                --cluster)
                    COMPREPLY=()
                    return 0
                    ;;
                --host)
                    COMPREPLY=()
                    return 0
                    ;;
                --key)
                    COMPREPLY=()
                    return 0
                    ;;
                --layout)
                    COMPREPLY=()
                    return 0
                    ;;
                --format)
                    COMPREPLY=($(compgen -W "text json" -- "${cur}"))
                    return 0
                    ;;
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        zhit__subcmd__client)
            opts="-v -h -V --cluster --host --key --layout --verbose --lines --fail-fast --no-fail-fast --replay --pool --on --wait --timeout --ttl --label --route --format --json --exit-status --progress --wide-pipes --local --builtin --handler --framing --kill-memory --request-end --reply-end --fail-on-stderr --no-fail-on-stderr --init --interrupt --exit-wait --add-newline --sandbox --allow-read --allow-write --allow-home --allow-env --allow-network --ignore-chmod --methods --compare --interface --package --import-from --call --new --object --last --into --allow-empty --no-empty --hold --open --hit --close --interval --liveness --patience --help --version"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 2 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                --cluster)
                    COMPREPLY=()
                    return 0
                    ;;
                --host)
                    COMPREPLY=()
                    return 0
                    ;;
                --key)
                    COMPREPLY=()
                    return 0
                    ;;
                --layout)
                    COMPREPLY=()
                    return 0
                    ;;
                --replay)
                    COMPREPLY=()
                    return 0
                    ;;
                --pool)
                    COMPREPLY=()
                    return 0
                    ;;
                --on)
                    COMPREPLY=()
                    return 0
                    ;;
                --wait)
                    COMPREPLY=()
                    return 0
                    ;;
                --timeout)
                    COMPREPLY=()
                    return 0
                    ;;
                --ttl)
                    COMPREPLY=()
                    return 0
                    ;;
                --label)
                    COMPREPLY=()
                    return 0
                    ;;
                --route)
                    COMPREPLY=($(compgen -W "auto direct broker" -- "${cur}"))
                    return 0
                    ;;
                --format)
                    COMPREPLY=($(compgen -W "text json java typescript" -- "${cur}"))
                    return 0
                    ;;
                --progress)
                    COMPREPLY=($(compgen -W "auto always never" -- "${cur}"))
                    return 0
                    ;;
                --builtin)
                    COMPREPLY=($(compgen -W "hello echo whoami sleep sink source" -- "${cur}"))
                    return 0
                    ;;
                --handler)
                    COMPREPLY=()
                    return 0
                    ;;
                --framing)
                    COMPREPLY=($(compgen -W "lines netstring u32" -- "${cur}"))
                    return 0
                    ;;
                --kill-memory)
                    COMPREPLY=()
                    return 0
                    ;;
                --request-end)
                    COMPREPLY=()
                    return 0
                    ;;
                --reply-end)
                    COMPREPLY=()
                    return 0
                    ;;
                --init)
                    COMPREPLY=()
                    return 0
                    ;;
                --exit-wait)
                    COMPREPLY=()
                    return 0
                    ;;
                --allow-read)
                    COMPREPLY=()
                    return 0
                    ;;
                --allow-write)
                    COMPREPLY=()
                    return 0
                    ;;
                --allow-home)
                    COMPREPLY=()
                    return 0
                    ;;
                --allow-env)
                    COMPREPLY=()
                    return 0
                    ;;
                --compare)
                    COMPREPLY=()
                    return 0
                    ;;
                --interface)
                    COMPREPLY=()
                    return 0
                    ;;
                --package)
                    COMPREPLY=()
                    return 0
                    ;;
                --import-from)
                    COMPREPLY=()
                    return 0
                    ;;
                --call)
                    COMPREPLY=()
                    return 0
                    ;;
                --new)
                    COMPREPLY=()
                    return 0
                    ;;
                --object)
                    COMPREPLY=()
                    return 0
                    ;;
                --into)
                    COMPREPLY=()
                    return 0
                    ;;
                --hit)
                    COMPREPLY=()
                    return 0
                    ;;
                --close)
                    COMPREPLY=()
                    return 0
                    ;;
                --interval)
                    COMPREPLY=()
                    return 0
                    ;;
                --liveness)
                    COMPREPLY=()
                    return 0
                    ;;
                --patience)
                    COMPREPLY=()
                    return 0
                    ;;
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        zhit__subcmd__completions)
            opts="-v -h -V --cluster --host --key --layout --verbose --help --version bash zsh fish"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 2 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                --cluster)
                    COMPREPLY=()
                    return 0
                    ;;
                --host)
                    COMPREPLY=()
                    return 0
                    ;;
                --key)
                    COMPREPLY=()
                    return 0
                    ;;
                --layout)
                    COMPREPLY=()
                    return 0
                    ;;
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        zhit__subcmd__drain)
            opts="-v -h -V --cluster --host --key --layout --verbose --force --strict --no-strict --wait --format --json --help --version"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 2 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                --cluster)
                    COMPREPLY=()
                    return 0
                    ;;
                --host)
                    COMPREPLY=()
                    return 0
                    ;;
                --key)
                    COMPREPLY=()
                    return 0
                    ;;
                --layout)
                    COMPREPLY=()
                    return 0
                    ;;
                --wait)
                    COMPREPLY=()
                    return 0
                    ;;
                --format)
                    COMPREPLY=($(compgen -W "text json" -- "${cur}"))
                    return 0
                    ;;
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        zhit__subcmd__help)
            opts="broker worker client broadcast ping serve listen top metrics reload drain resume check keygen completions help"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 2 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        zhit__subcmd__help__subcmd__broadcast)
            opts=""
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 3 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        zhit__subcmd__help__subcmd__broker)
            opts=""
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 3 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        zhit__subcmd__help__subcmd__check)
            opts=""
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 3 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        zhit__subcmd__help__subcmd__client)
            opts=""
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 3 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        zhit__subcmd__help__subcmd__completions)
            opts=""
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 3 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        zhit__subcmd__help__subcmd__drain)
            opts=""
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 3 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        zhit__subcmd__help__subcmd__help)
            opts=""
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 3 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        zhit__subcmd__help__subcmd__keygen)
            opts=""
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 3 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        zhit__subcmd__help__subcmd__listen)
            opts=""
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 3 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        zhit__subcmd__help__subcmd__metrics)
            opts=""
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 3 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        zhit__subcmd__help__subcmd__ping)
            opts=""
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 3 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        zhit__subcmd__help__subcmd__reload)
            opts=""
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 3 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        zhit__subcmd__help__subcmd__resume)
            opts=""
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 3 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        zhit__subcmd__help__subcmd__serve)
            opts=""
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 3 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        zhit__subcmd__help__subcmd__top)
            opts=""
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 3 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        zhit__subcmd__help__subcmd__worker)
            opts=""
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 3 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        zhit__subcmd__keygen)
            opts="-v -y -h -V --cluster --host --key --layout --verbose --out --help --version"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 2 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                --cluster)
                    COMPREPLY=()
                    return 0
                    ;;
                --host)
                    COMPREPLY=()
                    return 0
                    ;;
                --key)
                    COMPREPLY=()
                    return 0
                    ;;
                --layout)
                    COMPREPLY=()
                    return 0
                    ;;
                --out)
                    COMPREPLY=()
                    return 0
                    ;;
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        zhit__subcmd__listen)
            opts="-v -h -V --cluster --host --key --layout --verbose --pool --framing --wait --timeout --ttl --label --mode --group --tls-cert --tls-key --tls-clients --insecure --idle --limit --max-waiting --server-speaks-first --follow-layout --no-follow-layout --interval --liveness --patience --help --version"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 2 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                --cluster)
                    COMPREPLY=()
                    return 0
                    ;;
                --host)
                    COMPREPLY=()
                    return 0
                    ;;
                --key)
                    COMPREPLY=()
                    return 0
                    ;;
                --layout)
                    COMPREPLY=()
                    return 0
                    ;;
                --pool)
                    COMPREPLY=()
                    return 0
                    ;;
                --framing)
                    COMPREPLY=($(compgen -W "zhit raw" -- "${cur}"))
                    return 0
                    ;;
                --wait)
                    COMPREPLY=()
                    return 0
                    ;;
                --timeout)
                    COMPREPLY=()
                    return 0
                    ;;
                --ttl)
                    COMPREPLY=()
                    return 0
                    ;;
                --label)
                    COMPREPLY=()
                    return 0
                    ;;
                --mode)
                    COMPREPLY=()
                    return 0
                    ;;
                --group)
                    COMPREPLY=()
                    return 0
                    ;;
                --tls-cert)
                    COMPREPLY=()
                    return 0
                    ;;
                --tls-key)
                    COMPREPLY=()
                    return 0
                    ;;
                --tls-clients)
                    COMPREPLY=()
                    return 0
                    ;;
                --idle)
                    COMPREPLY=()
                    return 0
                    ;;
                --limit)
                    COMPREPLY=()
                    return 0
                    ;;
                --max-waiting)
                    COMPREPLY=()
                    return 0
                    ;;
                --interval)
                    COMPREPLY=()
                    return 0
                    ;;
                --liveness)
                    COMPREPLY=()
                    return 0
                    ;;
                --patience)
                    COMPREPLY=()
                    return 0
                    ;;
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        zhit__subcmd__metrics)
            opts="-v -h -V --cluster --host --key --layout --verbose --wait --help --version"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 2 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                --cluster)
                    COMPREPLY=()
                    return 0
                    ;;
                --host)
                    COMPREPLY=()
                    return 0
                    ;;
                --key)
                    COMPREPLY=()
                    return 0
                    ;;
                --layout)
                    COMPREPLY=()
                    return 0
                    ;;
                --wait)
                    COMPREPLY=()
                    return 0
                    ;;
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        zhit__subcmd__ping)
            opts="-v -h -V --cluster --host --key --layout --verbose --count --interval --wait --wait-ready --workers --hits --vote --hops --request --pool --remote-pools --no-remote-pools --format --json --help --version"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 2 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                --cluster)
                    COMPREPLY=()
                    return 0
                    ;;
                --host)
                    COMPREPLY=()
                    return 0
                    ;;
                --key)
                    COMPREPLY=()
                    return 0
                    ;;
                --layout)
                    COMPREPLY=()
                    return 0
                    ;;
                --count)
                    COMPREPLY=()
                    return 0
                    ;;
                --interval)
                    COMPREPLY=()
                    return 0
                    ;;
                --wait)
                    COMPREPLY=()
                    return 0
                    ;;
                --wait-ready)
                    COMPREPLY=()
                    return 0
                    ;;
                --workers)
                    COMPREPLY=()
                    return 0
                    ;;
                --request)
                    COMPREPLY=()
                    return 0
                    ;;
                --pool)
                    COMPREPLY=()
                    return 0
                    ;;
                --format)
                    COMPREPLY=($(compgen -W "text json prometheus" -- "${cur}"))
                    return 0
                    ;;
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        zhit__subcmd__reload)
            opts="-v -h -V --cluster --host --key --layout --verbose --all --except --layout-only --allow-breaking --pool --strict --no-strict --wait --format --json --help --version"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 2 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                --cluster)
                    COMPREPLY=()
                    return 0
                    ;;
                --host)
                    COMPREPLY=()
                    return 0
                    ;;
                --key)
                    COMPREPLY=()
                    return 0
                    ;;
                --layout)
                    COMPREPLY=()
                    return 0
                    ;;
                --except)
                    COMPREPLY=()
                    return 0
                    ;;
                --pool)
                    COMPREPLY=()
                    return 0
                    ;;
                --wait)
                    COMPREPLY=()
                    return 0
                    ;;
                --format)
                    COMPREPLY=($(compgen -W "text json" -- "${cur}"))
                    return 0
                    ;;
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        zhit__subcmd__resume)
            opts="-v -h -V --cluster --host --key --layout --verbose --format --json --help --version"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 2 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                --cluster)
                    COMPREPLY=()
                    return 0
                    ;;
                --host)
                    COMPREPLY=()
                    return 0
                    ;;
                --key)
                    COMPREPLY=()
                    return 0
                    ;;
                --layout)
                    COMPREPLY=()
                    return 0
                    ;;
                --format)
                    COMPREPLY=($(compgen -W "text json" -- "${cur}"))
                    return 0
                    ;;
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        zhit__subcmd__serve)
            opts="-v -h -V --cluster --host --key --layout --verbose --listen --pool --per-request --reload --watch --connect --framing --wait --timeout --ttl --label --mode --group --tls-cert --tls-key --tls-clients --insecure --idle --limit --max-waiting --server-speaks-first --follow-layout --no-follow-layout --warm --request-end --reply-end --fail-on-stderr --no-fail-on-stderr --init --reuse --reuse-without-marks --reset --interrupt --exit-wait --slots --grace --add-newline --on-broadcast --broadcast-to-server --no-deadlines --processes --min-processes --shrink-after --max-memory --kill-memory --max-hits --kill-after --preload --stop-first --full-trial --plain-output --output-in-errors --live-stacks --no-live-stacks --access-log --record --record-failed --record-raised --record-max --crashes --sandbox --allow-read --allow-write --allow-home --allow-env --allow-network --ignore-chmod --interval --liveness --patience --help --version"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 2 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                --cluster)
                    COMPREPLY=()
                    return 0
                    ;;
                --host)
                    COMPREPLY=()
                    return 0
                    ;;
                --key)
                    COMPREPLY=()
                    return 0
                    ;;
                --layout)
                    COMPREPLY=()
                    return 0
                    ;;
                --listen)
                    COMPREPLY=()
                    return 0
                    ;;
                --pool)
                    COMPREPLY=()
                    return 0
                    ;;
                --watch)
                    COMPREPLY=()
                    return 0
                    ;;
                --connect)
                    COMPREPLY=()
                    return 0
                    ;;
                --framing)
                    COMPREPLY=($(compgen -W "lines netstring u32 zhit raw" -- "${cur}"))
                    return 0
                    ;;
                --wait)
                    COMPREPLY=()
                    return 0
                    ;;
                --timeout)
                    COMPREPLY=()
                    return 0
                    ;;
                --ttl)
                    COMPREPLY=()
                    return 0
                    ;;
                --label)
                    COMPREPLY=()
                    return 0
                    ;;
                --mode)
                    COMPREPLY=()
                    return 0
                    ;;
                --group)
                    COMPREPLY=()
                    return 0
                    ;;
                --tls-cert)
                    COMPREPLY=()
                    return 0
                    ;;
                --tls-key)
                    COMPREPLY=()
                    return 0
                    ;;
                --tls-clients)
                    COMPREPLY=()
                    return 0
                    ;;
                --idle)
                    COMPREPLY=()
                    return 0
                    ;;
                --limit)
                    COMPREPLY=()
                    return 0
                    ;;
                --max-waiting)
                    COMPREPLY=()
                    return 0
                    ;;
                --warm)
                    COMPREPLY=()
                    return 0
                    ;;
                --request-end)
                    COMPREPLY=()
                    return 0
                    ;;
                --reply-end)
                    COMPREPLY=()
                    return 0
                    ;;
                --init)
                    COMPREPLY=()
                    return 0
                    ;;
                --reset)
                    COMPREPLY=()
                    return 0
                    ;;
                --exit-wait)
                    COMPREPLY=()
                    return 0
                    ;;
                --slots)
                    COMPREPLY=()
                    return 0
                    ;;
                --grace)
                    COMPREPLY=()
                    return 0
                    ;;
                --on-broadcast)
                    COMPREPLY=()
                    return 0
                    ;;
                --processes)
                    COMPREPLY=()
                    return 0
                    ;;
                --min-processes)
                    COMPREPLY=()
                    return 0
                    ;;
                --shrink-after)
                    COMPREPLY=()
                    return 0
                    ;;
                --max-memory)
                    COMPREPLY=()
                    return 0
                    ;;
                --kill-memory)
                    COMPREPLY=()
                    return 0
                    ;;
                --max-hits)
                    COMPREPLY=()
                    return 0
                    ;;
                --kill-after)
                    COMPREPLY=()
                    return 0
                    ;;
                --access-log)
                    COMPREPLY=()
                    return 0
                    ;;
                --record)
                    COMPREPLY=()
                    return 0
                    ;;
                --record-failed)
                    COMPREPLY=()
                    return 0
                    ;;
                --record-max)
                    COMPREPLY=()
                    return 0
                    ;;
                --crashes)
                    COMPREPLY=()
                    return 0
                    ;;
                --allow-read)
                    COMPREPLY=()
                    return 0
                    ;;
                --allow-write)
                    COMPREPLY=()
                    return 0
                    ;;
                --allow-home)
                    COMPREPLY=()
                    return 0
                    ;;
                --allow-env)
                    COMPREPLY=()
                    return 0
                    ;;
                --interval)
                    COMPREPLY=()
                    return 0
                    ;;
                --liveness)
                    COMPREPLY=()
                    return 0
                    ;;
                --patience)
                    COMPREPLY=()
                    return 0
                    ;;
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        zhit__subcmd__top)
            opts="-v -h -V --cluster --host --key --layout --verbose --pool --interval --count --wait --help --version"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 2 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                --cluster)
                    COMPREPLY=()
                    return 0
                    ;;
                --host)
                    COMPREPLY=()
                    return 0
                    ;;
                --key)
                    COMPREPLY=()
                    return 0
                    ;;
                --layout)
                    COMPREPLY=()
                    return 0
                    ;;
                --pool)
                    COMPREPLY=()
                    return 0
                    ;;
                --interval)
                    COMPREPLY=()
                    return 0
                    ;;
                --count)
                    COMPREPLY=()
                    return 0
                    ;;
                --wait)
                    COMPREPLY=()
                    return 0
                    ;;
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        zhit__subcmd__worker)
            opts="-v -h -V --cluster --host --key --layout --verbose --pool --server --connect --builtin --framing --warm --request-end --reply-end --fail-on-stderr --no-fail-on-stderr --init --reuse --reuse-without-marks --reset --interrupt --exit-wait --slots --grace --add-newline --on-broadcast --broadcast-to-server --no-deadlines --wait-for-server --processes --min-processes --shrink-after --max-memory --kill-memory --max-hits --kill-after --preload --stop-first --full-trial --plain-output --output-in-errors --live-stacks --no-live-stacks --access-log --record --record-failed --record-raised --record-max --crashes --sandbox --allow-read --allow-write --allow-home --allow-env --allow-network --ignore-chmod --interval --liveness --patience --help --version"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 2 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                --cluster)
                    COMPREPLY=()
                    return 0
                    ;;
                --host)
                    COMPREPLY=()
                    return 0
                    ;;
                --key)
                    COMPREPLY=()
                    return 0
                    ;;
                --layout)
                    COMPREPLY=()
                    return 0
                    ;;
                --pool)
                    COMPREPLY=()
                    return 0
                    ;;
                --connect)
                    COMPREPLY=()
                    return 0
                    ;;
                --builtin)
                    COMPREPLY=($(compgen -W "hello echo whoami sleep sink source" -- "${cur}"))
                    return 0
                    ;;
                --framing)
                    COMPREPLY=($(compgen -W "lines netstring u32 zhit raw" -- "${cur}"))
                    return 0
                    ;;
                --warm)
                    COMPREPLY=()
                    return 0
                    ;;
                --request-end)
                    COMPREPLY=()
                    return 0
                    ;;
                --reply-end)
                    COMPREPLY=()
                    return 0
                    ;;
                --init)
                    COMPREPLY=()
                    return 0
                    ;;
                --reset)
                    COMPREPLY=()
                    return 0
                    ;;
                --exit-wait)
                    COMPREPLY=()
                    return 0
                    ;;
                --slots)
                    COMPREPLY=()
                    return 0
                    ;;
                --grace)
                    COMPREPLY=()
                    return 0
                    ;;
                --on-broadcast)
                    COMPREPLY=()
                    return 0
                    ;;
                --wait-for-server)
                    COMPREPLY=()
                    return 0
                    ;;
                --processes)
                    COMPREPLY=()
                    return 0
                    ;;
                --min-processes)
                    COMPREPLY=()
                    return 0
                    ;;
                --shrink-after)
                    COMPREPLY=()
                    return 0
                    ;;
                --max-memory)
                    COMPREPLY=()
                    return 0
                    ;;
                --kill-memory)
                    COMPREPLY=()
                    return 0
                    ;;
                --max-hits)
                    COMPREPLY=()
                    return 0
                    ;;
                --kill-after)
                    COMPREPLY=()
                    return 0
                    ;;
                --access-log)
                    COMPREPLY=()
                    return 0
                    ;;
                --record)
                    COMPREPLY=()
                    return 0
                    ;;
                --record-failed)
                    COMPREPLY=()
                    return 0
                    ;;
                --record-max)
                    COMPREPLY=()
                    return 0
                    ;;
                --crashes)
                    COMPREPLY=()
                    return 0
                    ;;
                --allow-read)
                    COMPREPLY=()
                    return 0
                    ;;
                --allow-write)
                    COMPREPLY=()
                    return 0
                    ;;
                --allow-home)
                    COMPREPLY=()
                    return 0
                    ;;
                --allow-env)
                    COMPREPLY=()
                    return 0
                    ;;
                --interval)
                    COMPREPLY=()
                    return 0
                    ;;
                --liveness)
                    COMPREPLY=()
                    return 0
                    ;;
                --patience)
                    COMPREPLY=()
                    return 0
                    ;;
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
    esac
}

if [[ "${BASH_VERSINFO[0]}" -eq 4 && "${BASH_VERSINFO[1]}" -ge 4 || "${BASH_VERSINFO[0]}" -gt 4 ]]; then
    complete -F _zhit_names -o nosort -o bashdefault -o default zhit
else
    complete -F _zhit_names -o bashdefault -o default zhit
fi
