# This file is generated. In zhit's repository, edit src/cli/ or completions/source/, and run:
# ZHIT_GENERATE=1 cargo test --test repository
# Print an optspec for argparse to handle cmd's options that are independent of any subcommand.
function __fish_zhit_global_optspecs
    string join \n cluster= host= key= layout= v/verbose h/help V/version
end

function __fish_zhit_needs_command
    # Figure out if the current invocation already has a command.
    set -l cmd (commandline -opc)
    set -e cmd[1]
    argparse -s (__fish_zhit_global_optspecs) -- $cmd 2>/dev/null
    or return
    if set -q argv[1]
        # Also print the command, so this can be used to figure out what it is.
        echo $argv[1]
        return 1
    end
    return 0
end

function __fish_zhit_using_subcommand
    set -l cmd (__fish_zhit_needs_command)
    test -z "$cmd"
    and return 1
    contains -- $cmd[1] $argv
end

complete -c zhit -n "__fish_zhit_needs_command" -l cluster -d 'Name of the cluster [default: the layout\'s, or default]' -r
complete -c zhit -n "__fish_zhit_needs_command" -l host -d 'Name of this machine in the cluster, not of a target [default: $ZHIT_HOST, the layout\'s entry for this machine, or the hostname]' -r
complete -c zhit -n "__fish_zhit_needs_command" -l key -d 'Secret key file for connections to other hosts [default: $ZHIT_KEY, ~/.config/zhit/key or /etc/zhit/key]' -r -F
complete -c zhit -n "__fish_zhit_needs_command" -l layout -d 'File that describes the cluster' -r -F
complete -c zhit -n "__fish_zhit_needs_command" -s v -l verbose -d 'Show each step on stderr'
complete -c zhit -n "__fish_zhit_needs_command" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c zhit -n "__fish_zhit_needs_command" -s V -l version -d 'Print version'
complete -c zhit -n "__fish_zhit_needs_command" -f -a "broker" -d 'Route requests between the clients and workers of this host'
complete -c zhit -n "__fish_zhit_needs_command" -f -a "worker" -d 'Serve requests with a program, a server or a builtin'
complete -c zhit -n "__fish_zhit_needs_command" -f -a "client" -d 'Send requests to a slot and print the replies'
complete -c zhit -n "__fish_zhit_needs_command" -f -a "broadcast" -d 'Send a request to every worker of a pool'
complete -c zhit -n "__fish_zhit_needs_command" -f -a "ping" -d 'Show the broker, workers and slots'
complete -c zhit -n "__fish_zhit_needs_command" -f -a "status" -d 'Show the broker, workers and slots'
complete -c zhit -n "__fish_zhit_needs_command" -f -a "serve" -d 'Run your server and create a socket for its callers'
complete -c zhit -n "__fish_zhit_needs_command" -f -a "listen" -d 'Create a socket that opens a Hit for each connection'
complete -c zhit -n "__fish_zhit_needs_command" -f -a "top" -d 'Show pools, hosts, long requests and waiting clients, live'
complete -c zhit -n "__fish_zhit_needs_command" -f -a "metrics" -d 'Serve metrics and the health of this host over HTTP'
complete -c zhit -n "__fish_zhit_needs_command" -f -a "reload" -d 'Make hosts reread the layout and replace their servers'
complete -c zhit -n "__fish_zhit_needs_command" -f -a "drain" -d 'Stop sending new Hits to a host and wait for running ones'
complete -c zhit -n "__fish_zhit_needs_command" -f -a "resume" -d 'Return a drained host to service'
complete -c zhit -n "__fish_zhit_needs_command" -f -a "check" -d 'Check a layout file and show what it would change'
complete -c zhit -n "__fish_zhit_needs_command" -f -a "keygen" -d 'Create a key for this host or user, and print its public half'
complete -c zhit -n "__fish_zhit_needs_command" -f -a "completions" -d 'Print the completion script for bash, zsh or fish'
complete -c zhit -n "__fish_zhit_needs_command" -f -a "help" -d 'Print this message or the help of the given subcommand(s)'
complete -c zhit -n "__fish_zhit_using_subcommand broker" -l cluster -d 'Name of the cluster [default: the layout\'s, or default]' -r
complete -c zhit -n "__fish_zhit_using_subcommand broker" -l host -d 'Name of this machine in the cluster, not of a target [default: $ZHIT_HOST, the layout\'s entry for this machine, or the hostname]' -r
complete -c zhit -n "__fish_zhit_using_subcommand broker" -l key -d 'Secret key file for connections to other hosts [default: $ZHIT_KEY, ~/.config/zhit/key or /etc/zhit/key]' -r -F
complete -c zhit -n "__fish_zhit_using_subcommand broker" -l layout -d 'File that describes the cluster' -r -F
complete -c zhit -n "__fish_zhit_using_subcommand broker" -l grace -d 'Time for running Hits to finish after SIGTERM, if no worker can start a new broker [default: 10s]' -r
complete -c zhit -n "__fish_zhit_using_subcommand broker" -l interval -d 'Time between heartbeats [default: the layout\'s, or 1s]' -r
complete -c zhit -n "__fish_zhit_using_subcommand broker" -l liveness -d 'Number of missed heartbeats after which a process counts as silent [default: the layout\'s, or 3]' -r
complete -c zhit -n "__fish_zhit_using_subcommand broker" -l patience -d 'How long to wait for an overdue answer before reporting a hang [default: the layout\'s, or 5s]' -r
complete -c zhit -n "__fish_zhit_using_subcommand broker" -s v -l verbose -d 'Show each step on stderr'
complete -c zhit -n "__fish_zhit_using_subcommand broker" -l takeover -d 'Replace the running broker even if it was started by hand'
complete -c zhit -n "__fish_zhit_using_subcommand broker" -l force -d 'With --takeover: kill the running broker instead of asking it to exit'
complete -c zhit -n "__fish_zhit_using_subcommand broker" -l stop -d 'Ask the running broker to exit, and wait for it'
complete -c zhit -n "__fish_zhit_using_subcommand broker" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c zhit -n "__fish_zhit_using_subcommand broker" -s V -l version -d 'Print version'
complete -c zhit -n "__fish_zhit_using_subcommand worker" -l cluster -d 'Name of the cluster [default: the layout\'s, or default]' -r
complete -c zhit -n "__fish_zhit_using_subcommand worker" -l host -d 'Name of this machine in the cluster, not of a target [default: $ZHIT_HOST, the layout\'s entry for this machine, or the hostname]' -r
complete -c zhit -n "__fish_zhit_using_subcommand worker" -l key -d 'Secret key file for connections to other hosts [default: $ZHIT_KEY, ~/.config/zhit/key or /etc/zhit/key]' -r -F
complete -c zhit -n "__fish_zhit_using_subcommand worker" -l layout -d 'File that describes the cluster' -r -F
complete -c zhit -n "__fish_zhit_using_subcommand worker" -l pool -d 'Pool that this worker joins [default: default]' -r
complete -c zhit -n "__fish_zhit_using_subcommand worker" -l connect -d 'Use a running server: its Unix socket, or HOST:PORT' -r
complete -c zhit -n "__fish_zhit_using_subcommand worker" -l builtin -d 'Serve with a builtin instead of a program' -r -f -a "hello\t'replies World'
echo\t'replies with the request'
whoami\t'replies with the names of its slot and thread'
sleep\t'sleeps for the time in the request, such as 100ms'
sink\t'replies with the length and the hash of the request'
source\t'replies with as many bytes as requested, such as 10MiB'"
complete -c zhit -n "__fish_zhit_using_subcommand worker" -l framing -d 'Start CMD once for each Hit, with this framing' -r -f -a "lines\t'each request and each reply is one line'
netstring\t'netstrings, such as 5:hello,'
u32\t'the length as 4 bytes (big endian), then the bytes'
zhit\t'for sockets: the frames of docs/sockets.md'
raw\t'for sockets: unchanged bytes'"
complete -c zhit -n "__fish_zhit_using_subcommand worker" -l warm -d 'With --framing, --request-end or --reply-end: keep N processes ready for each slot, so that no Hit waits for a start' -r
complete -c zhit -n "__fish_zhit_using_subcommand worker" -l request-end -d 'Command after each request, such as \'echo {mark}\'' -r
complete -c zhit -n "__fish_zhit_using_subcommand worker" -l reply-end -d 'What the program prints after each reply [default: {mark}]' -r
complete -c zhit -n "__fish_zhit_using_subcommand worker" -l init -d 'Hidden request at startup, to set modes, load libraries or discard a banner' -r
complete -c zhit -n "__fish_zhit_using_subcommand worker" -l reset -d 'Hidden request between two Hits; implies --reuse' -r
complete -c zhit -n "__fish_zhit_using_subcommand worker" -l exit-wait -d 'How long the program may run after the end of its input [default: --grace]' -r
complete -c zhit -n "__fish_zhit_using_subcommand worker" -l slots -d 'Number of Hits to serve at the same time [default: the layout\'s, or 1]' -r
complete -c zhit -n "__fish_zhit_using_subcommand worker" -l grace -d 'Time for running Hits to finish after SIGTERM [default: the layout\'s, or 10s]' -r
complete -c zhit -n "__fish_zhit_using_subcommand worker" -l on-broadcast -d 'Shell command that answers zhit broadcast' -r
complete -c zhit -n "__fish_zhit_using_subcommand worker" -l wait-for-server -d 'Tell systemd that the worker is ready only once its server works, or after this time' -r
complete -c zhit -n "__fish_zhit_using_subcommand worker" -l processes -d 'Keep N processes of CMD, with one slot each by default' -r
complete -c zhit -n "__fish_zhit_using_subcommand worker" -l min-processes -d 'Keep N processes, even 0; start the rest on demand' -r
complete -c zhit -n "__fish_zhit_using_subcommand worker" -l shrink-after -d 'With --min-processes or --reuse: end a process after this time without a Hit [default: 5m]' -r
complete -c zhit -n "__fish_zhit_using_subcommand worker" -l max-memory -d 'Replace a process whose resident memory exceeds this, such as 500MiB' -r
complete -c zhit -n "__fish_zhit_using_subcommand worker" -l kill-memory -d 'Kill a process at once if its memory exceeds this, such as 2GiB; its Hits are lost' -r
complete -c zhit -n "__fish_zhit_using_subcommand worker" -l max-hits -d 'Replace a process after N Hits, to contain leaks' -r
complete -c zhit -n "__fish_zhit_using_subcommand worker" -l kill-after -d 'If each process has one slot: kill it this long after a deadline, losing its Hit [default: 500ms]' -r
complete -c zhit -n "__fish_zhit_using_subcommand worker" -l access-log -d 'Log each request as a line of JSON; - means stdout' -r -F
complete -c zhit -n "__fish_zhit_using_subcommand worker" -l record -d 'Record the requests and replies of each Hit in this directory, for zhit client --replay' -r -F
complete -c zhit -n "__fish_zhit_using_subcommand worker" -l record-failed -d 'Record each failed Hit, for zhit client --replay' -r -F
complete -c zhit -n "__fish_zhit_using_subcommand worker" -l record-max -d 'Largest input that a recording keeps in full [default: 64MiB]' -r
complete -c zhit -n "__fish_zhit_using_subcommand worker" -l crashes -d 'Directory for reports about a server that crashes or hangs [default: crashes in the runtime directory]' -r -F
complete -c zhit -n "__fish_zhit_using_subcommand worker" -l allow-read -d 'Let the sandbox read and run this file, or anything under this directory' -r -F
complete -c zhit -n "__fish_zhit_using_subcommand worker" -l allow-write -d 'Like --allow-read, and the sandbox may also create, change and remove files there' -r -F
complete -c zhit -n "__fish_zhit_using_subcommand worker" -l allow-home -d 'Make this path in your home directory readable at the same place in the sandbox\'s HOME' -r -F
complete -c zhit -n "__fish_zhit_using_subcommand worker" -l allow-env -d 'Pass this variable to the sandbox, besides PATH, LANG, LC_* and TZ' -r
complete -c zhit -n "__fish_zhit_using_subcommand worker" -l interval -d 'Time between heartbeats [default: the layout\'s, or 1s]' -r
complete -c zhit -n "__fish_zhit_using_subcommand worker" -l liveness -d 'Number of missed heartbeats after which a process counts as silent [default: the layout\'s, or 3]' -r
complete -c zhit -n "__fish_zhit_using_subcommand worker" -l patience -d 'How long to wait for an overdue answer before reporting a hang [default: the layout\'s, or 5s]' -r
complete -c zhit -n "__fish_zhit_using_subcommand worker" -s v -l verbose -d 'Show each step on stderr'
complete -c zhit -n "__fish_zhit_using_subcommand worker" -l server -d 'Start CMD once, as a server for all Hits'
complete -c zhit -n "__fish_zhit_using_subcommand worker" -l fail-on-stderr -d 'Fail a request if the program writes to stderr during it'
complete -c zhit -n "__fish_zhit_using_subcommand worker" -l no-fail-on-stderr -d 'Let a request succeed even if the program writes to stderr'
complete -c zhit -n "__fish_zhit_using_subcommand worker" -l reuse -d 'Keep the program, and its state, for later Hits'
complete -c zhit -n "__fish_zhit_using_subcommand worker" -l reuse-without-marks -d 'Permit --reuse with --framing lines or a fixed --reply-end'
complete -c zhit -n "__fish_zhit_using_subcommand worker" -l interrupt -d 'At a deadline or a cancel, send SIGINT and keep the Hit if the program recovers'
complete -c zhit -n "__fish_zhit_using_subcommand worker" -l add-newline -d 'End each request with a newline if it lacks one, for scripts that use read'
complete -c zhit -n "__fish_zhit_using_subcommand worker" -l broadcast-to-server -d 'Let the server itself answer zhit broadcast'
complete -c zhit -n "__fish_zhit_using_subcommand worker" -l no-deadlines -d 'Wait for the server indefinitely while you debug it'
complete -c zhit -n "__fish_zhit_using_subcommand worker" -l preload -d 'Load the code once, and fork each process from it'
complete -c zhit -n "__fish_zhit_using_subcommand worker" -l stop-first -d 'Stop the old server before starting a new one, if two cannot run at the same time'
complete -c zhit -n "__fish_zhit_using_subcommand worker" -l full-trial -d 'Never shorten a new release\'s trial, even if callers must wait for it'
complete -c zhit -n "__fish_zhit_using_subcommand worker" -l plain-output -d 'Pass the output of the server to stderr unchanged, for example lines of JSON'
complete -c zhit -n "__fish_zhit_using_subcommand worker" -l output-in-errors -d 'If the server exits during a Hit, add its last output to the caller\'s error'
complete -c zhit -n "__fish_zhit_using_subcommand worker" -l live-stacks -d 'Hold a crashed server for a snapshot of its stacks; this is the default'
complete -c zhit -n "__fish_zhit_using_subcommand worker" -l no-live-stacks -d 'Do not hold a crashed server, and install no signal handlers in C or C++'
complete -c zhit -n "__fish_zhit_using_subcommand worker" -l record-raised -d 'With --record-failed, also keep Hits in which a method raised an error'
complete -c zhit -n "__fish_zhit_using_subcommand worker" -l sandbox -d 'Run the program without your files, variables and network'
complete -c zhit -n "__fish_zhit_using_subcommand worker" -l allow-network -d 'Let the sandbox use IPv4 and IPv6, including connections to this host'
complete -c zhit -n "__fish_zhit_using_subcommand worker" -l ignore-chmod -d 'Make changes to file modes, owners and timestamps in the sandbox succeed without any effect'
complete -c zhit -n "__fish_zhit_using_subcommand worker" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c zhit -n "__fish_zhit_using_subcommand worker" -s V -l version -d 'Print version'
complete -c zhit -n "__fish_zhit_using_subcommand client" -l cluster -d 'Name of the cluster [default: the layout\'s, or default]' -r
complete -c zhit -n "__fish_zhit_using_subcommand client" -l host -d 'Name of this machine in the cluster, not of a target [default: $ZHIT_HOST, the layout\'s entry for this machine, or the hostname]' -r
complete -c zhit -n "__fish_zhit_using_subcommand client" -l key -d 'Secret key file for connections to other hosts [default: $ZHIT_KEY, ~/.config/zhit/key or /etc/zhit/key]' -r -F
complete -c zhit -n "__fish_zhit_using_subcommand client" -l layout -d 'File that describes the cluster' -r -F
complete -c zhit -n "__fish_zhit_using_subcommand client" -l replay -d 'Replay a Hit recorded by zhit worker --record and compare the replies' -r -F
complete -c zhit -n "__fish_zhit_using_subcommand client" -l pool -d 'Pool that serves the requests [default: the layout\'s, or default]' -r
complete -c zhit -n "__fish_zhit_using_subcommand client" -l on -d 'Host that runs the Hit [default: any with a free slot]' -r
complete -c zhit -n "__fish_zhit_using_subcommand client" -l wait -d 'How long to wait for a slot [default: the layout\'s, or 5s to find a worker and then no limit]' -r
complete -c zhit -n "__fish_zhit_using_subcommand client" -l timeout -d 'Deadline for each request [default: the layout\'s, or none]' -r
complete -c zhit -n "__fish_zhit_using_subcommand client" -l ttl -d 'Free the slot if the client is silent for this long [default: the layout\'s, or 15s]' -r
complete -c zhit -n "__fish_zhit_using_subcommand client" -l label -d 'Name for the Hit, shown in zhit ping --hits and in logs' -r
complete -c zhit -n "__fish_zhit_using_subcommand client" -l route -d 'How to route requests and replies [default: auto]' -r -f -a "auto\t'first through the broker, then directly to the slot'
direct\t'only directly to the slot; fails if that takes longer than --wait'
broker\t'always through the broker'"
complete -c zhit -n "__fish_zhit_using_subcommand client" -l format -d 'How to print replies or methods [default: text]' -r -f -a "text\t'replies as they are'
json\t'a JSON object for each reply'
java\t'with --methods: a typed client for Java'
typescript\t'with --methods: a typed client for Node'"
complete -c zhit -n "__fish_zhit_using_subcommand client" -l progress -d 'When to show a progress bar on stderr [default: auto]' -r -f -a "auto\t'on a terminal, after a second'
always\t'on a terminal at once, elsewhere as a line every second'
never\t'no progress bar'"
complete -c zhit -n "__fish_zhit_using_subcommand client" -l builtin -d 'With --local: the builtin that serves the requests [default: hello]' -r -f -a "hello\t'replies World'
echo\t'replies with the request'
whoami\t'replies with the names of its slot and thread'
sleep\t'sleeps for the time in the request, such as 100ms'
sink\t'replies with the length and the hash of the request'
source\t'replies with as many bytes as requested, such as 10MiB'"
complete -c zhit -n "__fish_zhit_using_subcommand client" -l handler -d 'With --local: the shell command that serves each request' -r
complete -c zhit -n "__fish_zhit_using_subcommand client" -l framing -d 'Start the --handler once for the whole Hit; HOW separates its requests and replies' -r -f -a "lines\t'each request and each reply is one line'
netstring\t'netstrings, such as 5:hello,'
u32\t'the length as 4 bytes (big endian), then the bytes'"
complete -c zhit -n "__fish_zhit_using_subcommand client" -l kill-memory -d 'Kill the --handler at once if its memory exceeds this, such as 2GiB' -r
complete -c zhit -n "__fish_zhit_using_subcommand client" -l request-end -d 'Command after each request, such as \'echo {mark}\'' -r
complete -c zhit -n "__fish_zhit_using_subcommand client" -l reply-end -d 'What the program prints after each reply [default: {mark}]' -r
complete -c zhit -n "__fish_zhit_using_subcommand client" -l init -d 'Hidden request at startup, to set modes, load libraries or discard a banner' -r
complete -c zhit -n "__fish_zhit_using_subcommand client" -l exit-wait -d 'How long the program may run after the end of its input [default: --grace]' -r
complete -c zhit -n "__fish_zhit_using_subcommand client" -l allow-read -d 'Let the sandbox read and run this file, or anything under this directory' -r -F
complete -c zhit -n "__fish_zhit_using_subcommand client" -l allow-write -d 'Like --allow-read, and the sandbox may also create, change and remove files there' -r -F
complete -c zhit -n "__fish_zhit_using_subcommand client" -l allow-home -d 'Make this path in your home directory readable at the same place in the sandbox\'s HOME' -r -F
complete -c zhit -n "__fish_zhit_using_subcommand client" -l allow-env -d 'Pass this variable to the sandbox, besides PATH, LANG, LC_* and TZ' -r
complete -c zhit -n "__fish_zhit_using_subcommand client" -l compare -d 'With --methods: list the changes that can break the callers of an old release' -r -F
complete -c zhit -n "__fish_zhit_using_subcommand client" -l interface -d 'Name the main interface of the generated code [default: Server]' -r
complete -c zhit -n "__fish_zhit_using_subcommand client" -l package -d 'Put the generated Java in this package [default: none]' -r
complete -c zhit -n "__fish_zhit_using_subcommand client" -l import-from -d 'Import zhit\'s client from this Java package, or from a module such as ./zhit.mjs' -r
complete -c zhit -n "__fish_zhit_using_subcommand client" -l call -d 'Call a method with name=TEXT, name:=JSON or name@FILE' -r
complete -c zhit -n "__fish_zhit_using_subcommand client" -l new -d 'Pass an argument to a Python class\'s constructor, in a Hit\'s first command; repeatable' -r
complete -c zhit -n "__fish_zhit_using_subcommand client" -l object -d 'Call the handle with this number, which an earlier call in the same Hit printed' -r
complete -c zhit -n "__fish_zhit_using_subcommand client" -l into -d 'Write the bytes that the method streams or returns to FILE' -r -F
complete -c zhit -n "__fish_zhit_using_subcommand client" -l hit -d 'Use the Hit with this KEY, and leave it open [default: $ZHIT_HIT]' -r
complete -c zhit -n "__fish_zhit_using_subcommand client" -l close -d 'End the Hit with this KEY, or an ID from zhit ping --hits' -r
complete -c zhit -n "__fish_zhit_using_subcommand client" -l interval -d 'Time between heartbeats [default: the layout\'s, or 1s]' -r
complete -c zhit -n "__fish_zhit_using_subcommand client" -l liveness -d 'Number of missed heartbeats after which a process counts as silent [default: the layout\'s, or 3]' -r
complete -c zhit -n "__fish_zhit_using_subcommand client" -l patience -d 'How long to wait for an overdue answer before reporting a hang [default: the layout\'s, or 5s]' -r
complete -c zhit -n "__fish_zhit_using_subcommand client" -s v -l verbose -d 'Show each step on stderr'
complete -c zhit -n "__fish_zhit_using_subcommand client" -l lines -d 'Send each line of stdin as a request'
complete -c zhit -n "__fish_zhit_using_subcommand client" -l fail-fast -d 'Run no more requests after one has failed [default, unless you type --lines at a terminal]'
complete -c zhit -n "__fish_zhit_using_subcommand client" -l no-fail-fast -d 'Run the remaining requests even after one has failed'
complete -c zhit -n "__fish_zhit_using_subcommand client" -l json -d 'Short for --format json'
complete -c zhit -n "__fish_zhit_using_subcommand client" -l exit-status -d 'Exit with the program\'s code from the first failed request, and with 255 if zhit itself fails'
complete -c zhit -n "__fish_zhit_using_subcommand client" -l wide-pipes -d 'Enlarge the pipes on stdin and stdout to 1 MiB if a body is large'
complete -c zhit -n "__fish_zhit_using_subcommand client" -l local -d 'Run a worker and a broker inside this command'
complete -c zhit -n "__fish_zhit_using_subcommand client" -l fail-on-stderr -d 'Fail a request if the program writes to stderr during it'
complete -c zhit -n "__fish_zhit_using_subcommand client" -l no-fail-on-stderr -d 'Let a request succeed even if the program writes to stderr'
complete -c zhit -n "__fish_zhit_using_subcommand client" -l interrupt -d 'At a deadline or a cancel, send SIGINT and keep the Hit if the program recovers'
complete -c zhit -n "__fish_zhit_using_subcommand client" -l add-newline -d 'End each request with a newline if it lacks one, for scripts that use read'
complete -c zhit -n "__fish_zhit_using_subcommand client" -l sandbox -d 'Run the program without your files, variables and network'
complete -c zhit -n "__fish_zhit_using_subcommand client" -l allow-network -d 'Let the sandbox use IPv4 and IPv6, including connections to this host'
complete -c zhit -n "__fish_zhit_using_subcommand client" -l ignore-chmod -d 'Make changes to file modes, owners and timestamps in the sandbox succeed without any effect'
complete -c zhit -n "__fish_zhit_using_subcommand client" -l methods -d 'List the methods of a C, C++ or Python server'
complete -c zhit -n "__fish_zhit_using_subcommand client" -l last -d 'Close the instance of a shared Hit after this call'
complete -c zhit -n "__fish_zhit_using_subcommand client" -l allow-empty -d 'With --into, empty the file if the method streams nothing and returns null, true or 0'
complete -c zhit -n "__fish_zhit_using_subcommand client" -l no-empty -d 'With --into, fail and keep the file even if the method streams or returns empty bytes'
complete -c zhit -n "__fish_zhit_using_subcommand client" -l hold -d 'Run a command: zhit client --hold -- CMD. All clients that it starts use the same Hit'
complete -c zhit -n "__fish_zhit_using_subcommand client" -l open -d 'Open a Hit for other commands, and print its KEY'
complete -c zhit -n "__fish_zhit_using_subcommand client" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c zhit -n "__fish_zhit_using_subcommand client" -s V -l version -d 'Print version'
complete -c zhit -n "__fish_zhit_using_subcommand broadcast" -l cluster -d 'Name of the cluster [default: the layout\'s, or default]' -r
complete -c zhit -n "__fish_zhit_using_subcommand broadcast" -l host -d 'Name of this machine in the cluster, not of a target [default: $ZHIT_HOST, the layout\'s entry for this machine, or the hostname]' -r
complete -c zhit -n "__fish_zhit_using_subcommand broadcast" -l key -d 'Secret key file for connections to other hosts [default: $ZHIT_KEY, ~/.config/zhit/key or /etc/zhit/key]' -r -F
complete -c zhit -n "__fish_zhit_using_subcommand broadcast" -l layout -d 'File that describes the cluster' -r -F
complete -c zhit -n "__fish_zhit_using_subcommand broadcast" -l call -d 'Call a method in every server, with name=TEXT, name:=JSON or name@FILE' -r
complete -c zhit -n "__fish_zhit_using_subcommand broadcast" -l pool -d 'Pool whose workers to ask [default: the layout\'s, or default]' -r
complete -c zhit -n "__fish_zhit_using_subcommand broadcast" -l to -d 'Ask only these workers, such as \'alpha/*\', \'alpha/w[1-8,12],beta\' or @TAG' -r
complete -c zhit -n "__fish_zhit_using_subcommand broadcast" -l except -d 'Leave out these workers, written as for --to' -r
complete -c zhit -n "__fish_zhit_using_subcommand broadcast" -l expect -d 'Run nothing and exit with code 3 if fewer than N workers match' -r
complete -c zhit -n "__fish_zhit_using_subcommand broadcast" -l cancel -d 'Cancel the broadcast with this id (see zhit ping)' -r
complete -c zhit -n "__fish_zhit_using_subcommand broadcast" -l batch -d 'Ask this many workers at a time, such as 4 or 25%' -r
complete -c zhit -n "__fish_zhit_using_subcommand broadcast" -l batch-wait -d 'Wait this long before a finished worker\'s place is reused' -r
complete -c zhit -n "__fish_zhit_using_subcommand broadcast" -l stop-after -d 'Skip the rest once N workers fail or don\'t answer; requires --batch' -r
complete -c zhit -n "__fish_zhit_using_subcommand broadcast" -l timeout -d 'Deadline for the whole broadcast [default: none]' -r
complete -c zhit -n "__fish_zhit_using_subcommand broadcast" -l format -d 'How to print the replies [default: text]' -r -f -a "text\t'replies line by line, with the worker\'s name'
json\t'one object at the end'
jsonl\t'one object per worker, as soon as it answers'"
complete -c zhit -n "__fish_zhit_using_subcommand broadcast" -l progress -d 'When to show a progress bar on stderr [default: auto]' -r -f -a "auto\t'on a terminal, after a second'
always\t'on a terminal at once, elsewhere as a line every second'
never\t'no progress bar'"
complete -c zhit -n "__fish_zhit_using_subcommand broadcast" -l joblog -d 'Write a log with the same columns as GNU parallel\'s --joblog' -r -F
complete -c zhit -n "__fish_zhit_using_subcommand broadcast" -l interval -d 'Time between heartbeats [default: the layout\'s, or 1s]' -r
complete -c zhit -n "__fish_zhit_using_subcommand broadcast" -l liveness -d 'Number of missed heartbeats after which a process counts as silent [default: the layout\'s, or 3]' -r
complete -c zhit -n "__fish_zhit_using_subcommand broadcast" -l patience -d 'How long to wait for an overdue answer before reporting a hang [default: the layout\'s, or 5s]' -r
complete -c zhit -n "__fish_zhit_using_subcommand broadcast" -s v -l verbose -d 'Show each step on stderr'
complete -c zhit -n "__fish_zhit_using_subcommand broadcast" -l methods -d 'List the methods that --call can reach'
complete -c zhit -n "__fish_zhit_using_subcommand broadcast" -l all -d 'Ask the workers of all pools'
complete -c zhit -n "__fish_zhit_using_subcommand broadcast" -l dry-run -d 'List the workers that would be asked, and run nothing'
complete -c zhit -n "__fish_zhit_using_subcommand broadcast" -l strict -d 'Fail unless the request ran everywhere that you meant it to; this is the default'
complete -c zhit -n "__fish_zhit_using_subcommand broadcast" -l no-strict -d 'Only warn about workers without a command, and hosts or workers that were left out'
complete -c zhit -n "__fish_zhit_using_subcommand broadcast" -l stream -d 'Print lines as they are written, with no output limit; Ctrl-C then cancels the broadcast'
complete -c zhit -n "__fish_zhit_using_subcommand broadcast" -l in-order -d 'Ask workers in the order of --to; requires --batch'
complete -c zhit -n "__fish_zhit_using_subcommand broadcast" -l skip-unreachable -d 'Don\'t fail because a host is down at the start'
complete -c zhit -n "__fish_zhit_using_subcommand broadcast" -l allow-none -d 'Succeed even if no worker matches'
complete -c zhit -n "__fish_zhit_using_subcommand broadcast" -s S -d 'Exit with the largest exit code of the workers\' commands instead of 1'
complete -c zhit -n "__fish_zhit_using_subcommand broadcast" -l fold -d 'Print each distinct reply or failure once, with the names of its workers'
complete -c zhit -n "__fish_zhit_using_subcommand broadcast" -s N -l no-names -d 'Print the replies without the workers\' names'
complete -c zhit -n "__fish_zhit_using_subcommand broadcast" -s q -l quiet -d 'Write only failures, warnings and the workers\' own stderr to stderr'
complete -c zhit -n "__fish_zhit_using_subcommand broadcast" -l json -d 'Short for --format json'
complete -c zhit -n "__fish_zhit_using_subcommand broadcast" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c zhit -n "__fish_zhit_using_subcommand broadcast" -s V -l version -d 'Print version'
complete -c zhit -n "__fish_zhit_using_subcommand ping" -l cluster -d 'Name of the cluster [default: the layout\'s, or default]' -r
complete -c zhit -n "__fish_zhit_using_subcommand ping" -l host -d 'Name of this machine in the cluster, not of a target [default: $ZHIT_HOST, the layout\'s entry for this machine, or the hostname]' -r
complete -c zhit -n "__fish_zhit_using_subcommand ping" -l key -d 'Secret key file for connections to other hosts [default: $ZHIT_KEY, ~/.config/zhit/key or /etc/zhit/key]' -r -F
complete -c zhit -n "__fish_zhit_using_subcommand ping" -l layout -d 'File that describes the cluster' -r -F
complete -c zhit -n "__fish_zhit_using_subcommand ping" -l count -d 'Number of pings [default: 1, or 100 with --hops]' -r
complete -c zhit -n "__fish_zhit_using_subcommand ping" -l interval -d 'Time between pings [default: 1s, or none with --hops]' -r
complete -c zhit -n "__fish_zhit_using_subcommand ping" -l wait -d 'How long to wait for each answer, and with --hops for a slot [default: 5s]' -r
complete -c zhit -n "__fish_zhit_using_subcommand ping" -l wait-ready -d 'Before the first ping, wait up to this long until a worker is ready' -r
complete -c zhit -n "__fish_zhit_using_subcommand ping" -l workers -d 'With --wait-ready: wait for N workers, across all hosts or on TARGET' -r
complete -c zhit -n "__fish_zhit_using_subcommand ping" -l request -d 'With --hops: also send this request to the slot\'s program in each round' -r
complete -c zhit -n "__fish_zhit_using_subcommand ping" -l pool -d 'Show only this pool, on any host [default: all]' -r
complete -c zhit -n "__fish_zhit_using_subcommand ping" -l format -d 'How to print the answers [default: text]' -r -f -a "text\t''
json\t''
prometheus\t'metrics of this host'"
complete -c zhit -n "__fish_zhit_using_subcommand ping" -s v -l verbose -d 'Show each step on stderr'
complete -c zhit -n "__fish_zhit_using_subcommand ping" -l hits -d 'List the Hits of all hosts or of TARGET: what each is doing, for how long, and for whom'
complete -c zhit -n "__fish_zhit_using_subcommand ping" -l vote -d 'Show which workers of this host consider the broker hung'
complete -c zhit -n "__fish_zhit_using_subcommand ping" -l hops -d 'Reserve a slot, and measure round trips to the broker and the slot, in microseconds'
complete -c zhit -n "__fish_zhit_using_subcommand ping" -l remote-pools -d 'List the pools of other hosts, in lines that begin with @; this is the default'
complete -c zhit -n "__fish_zhit_using_subcommand ping" -l no-remote-pools -d 'Don\'t list the pools of other hosts'
complete -c zhit -n "__fish_zhit_using_subcommand ping" -l json -d 'Short for --format json'
complete -c zhit -n "__fish_zhit_using_subcommand ping" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c zhit -n "__fish_zhit_using_subcommand ping" -s V -l version -d 'Print version'
complete -c zhit -n "__fish_zhit_using_subcommand status" -l cluster -d 'Name of the cluster [default: the layout\'s, or default]' -r
complete -c zhit -n "__fish_zhit_using_subcommand status" -l host -d 'Name of this machine in the cluster, not of a target [default: $ZHIT_HOST, the layout\'s entry for this machine, or the hostname]' -r
complete -c zhit -n "__fish_zhit_using_subcommand status" -l key -d 'Secret key file for connections to other hosts [default: $ZHIT_KEY, ~/.config/zhit/key or /etc/zhit/key]' -r -F
complete -c zhit -n "__fish_zhit_using_subcommand status" -l layout -d 'File that describes the cluster' -r -F
complete -c zhit -n "__fish_zhit_using_subcommand status" -l count -d 'Number of pings [default: 1, or 100 with --hops]' -r
complete -c zhit -n "__fish_zhit_using_subcommand status" -l interval -d 'Time between pings [default: 1s, or none with --hops]' -r
complete -c zhit -n "__fish_zhit_using_subcommand status" -l wait -d 'How long to wait for each answer, and with --hops for a slot [default: 5s]' -r
complete -c zhit -n "__fish_zhit_using_subcommand status" -l wait-ready -d 'Before the first ping, wait up to this long until a worker is ready' -r
complete -c zhit -n "__fish_zhit_using_subcommand status" -l workers -d 'With --wait-ready: wait for N workers, across all hosts or on TARGET' -r
complete -c zhit -n "__fish_zhit_using_subcommand status" -l request -d 'With --hops: also send this request to the slot\'s program in each round' -r
complete -c zhit -n "__fish_zhit_using_subcommand status" -l pool -d 'Show only this pool, on any host [default: all]' -r
complete -c zhit -n "__fish_zhit_using_subcommand status" -l format -d 'How to print the answers [default: text]' -r -f -a "text\t''
json\t''
prometheus\t'metrics of this host'"
complete -c zhit -n "__fish_zhit_using_subcommand status" -s v -l verbose -d 'Show each step on stderr'
complete -c zhit -n "__fish_zhit_using_subcommand status" -l hits -d 'List the Hits of all hosts or of TARGET: what each is doing, for how long, and for whom'
complete -c zhit -n "__fish_zhit_using_subcommand status" -l vote -d 'Show which workers of this host consider the broker hung'
complete -c zhit -n "__fish_zhit_using_subcommand status" -l hops -d 'Reserve a slot, and measure round trips to the broker and the slot, in microseconds'
complete -c zhit -n "__fish_zhit_using_subcommand status" -l remote-pools -d 'List the pools of other hosts, in lines that begin with @; this is the default'
complete -c zhit -n "__fish_zhit_using_subcommand status" -l no-remote-pools -d 'Don\'t list the pools of other hosts'
complete -c zhit -n "__fish_zhit_using_subcommand status" -l json -d 'Short for --format json'
complete -c zhit -n "__fish_zhit_using_subcommand status" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c zhit -n "__fish_zhit_using_subcommand status" -s V -l version -d 'Print version'
complete -c zhit -n "__fish_zhit_using_subcommand serve" -l cluster -d 'Name of the cluster [default: the layout\'s, or default]' -r
complete -c zhit -n "__fish_zhit_using_subcommand serve" -l host -d 'Name of this machine in the cluster, not of a target [default: $ZHIT_HOST, the layout\'s entry for this machine, or the hostname]' -r
complete -c zhit -n "__fish_zhit_using_subcommand serve" -l key -d 'Secret key file for connections to other hosts [default: $ZHIT_KEY, ~/.config/zhit/key or /etc/zhit/key]' -r -F
complete -c zhit -n "__fish_zhit_using_subcommand serve" -l layout -d 'File that describes the cluster' -r -F
complete -c zhit -n "__fish_zhit_using_subcommand serve" -l listen -d 'Unix socket to create for callers, or HOST:PORT' -r
complete -c zhit -n "__fish_zhit_using_subcommand serve" -l pool -d 'Join this pool, and use its settings in the layout [default: a private pool]' -r
complete -c zhit -n "__fish_zhit_using_subcommand serve" -l watch -d 'Like --reload, plus this file or directory; repeatable' -r -F
complete -c zhit -n "__fish_zhit_using_subcommand serve" -l connect -d 'Use an already running server instead of CMD: its Unix socket, or HOST:PORT' -r
complete -c zhit -n "__fish_zhit_using_subcommand serve" -l framing -d 'Protocol of the server and its callers, or of a program\'s pipes [default: zhit]' -r -f -a "lines\t'each request and each reply is one line'
netstring\t'netstrings, such as 5:hello,'
u32\t'the length as 4 bytes (big endian), then the bytes'
zhit\t'for sockets: the frames of docs/sockets.md'
raw\t'for sockets: unchanged bytes'"
complete -c zhit -n "__fish_zhit_using_subcommand serve" -l wait -d 'Maximum wait for a slot [default: the layout\'s, or 10s]' -r
complete -c zhit -n "__fish_zhit_using_subcommand serve" -l timeout -d 'Deadline per request [default: the layout\'s, or 30s]' -r
complete -c zhit -n "__fish_zhit_using_subcommand serve" -l ttl -d 'Free the slot if the client is silent for this long [default: the layout\'s, or 15s]' -r
complete -c zhit -n "__fish_zhit_using_subcommand serve" -l label -d 'Name for the Hit, shown in zhit ping --hits and in logs' -r
complete -c zhit -n "__fish_zhit_using_subcommand serve" -l mode -d 'Permissions of the socket, as for chmod [default: 600]' -r
complete -c zhit -n "__fish_zhit_using_subcommand serve" -l group -d 'Group of the socket; --mode 660 lets its members in' -r
complete -c zhit -n "__fish_zhit_using_subcommand serve" -l tls-cert -d 'The listener\'s certificate, in PEM format' -r -F
complete -c zhit -n "__fish_zhit_using_subcommand serve" -l tls-key -d 'The certificate\'s private key' -r -F
complete -c zhit -n "__fish_zhit_using_subcommand serve" -l tls-clients -d 'The CA that signs client certificates, and any revocation lists' -r -F
complete -c zhit -n "__fish_zhit_using_subcommand serve" -l idle -d 'End a Hit after this long without a request [default: never]' -r
complete -c zhit -n "__fish_zhit_using_subcommand serve" -l limit -d 'Maximum number of concurrent Hits; further clients wait [default: no limit]' -r
complete -c zhit -n "__fish_zhit_using_subcommand serve" -l max-waiting -d 'Refuse callers beyond the pool\'s slots plus N' -r
complete -c zhit -n "__fish_zhit_using_subcommand serve" -l warm -d 'With --framing, --request-end or --reply-end: keep N processes ready for each slot, so that no Hit waits for a start' -r
complete -c zhit -n "__fish_zhit_using_subcommand serve" -l request-end -d 'Command after each request, such as \'echo {mark}\'' -r
complete -c zhit -n "__fish_zhit_using_subcommand serve" -l reply-end -d 'What the program prints after each reply [default: {mark}]' -r
complete -c zhit -n "__fish_zhit_using_subcommand serve" -l init -d 'Hidden request at startup, to set modes, load libraries or discard a banner' -r
complete -c zhit -n "__fish_zhit_using_subcommand serve" -l reset -d 'Hidden request between two Hits; implies --reuse' -r
complete -c zhit -n "__fish_zhit_using_subcommand serve" -l exit-wait -d 'How long the program may run after the end of its input [default: --grace]' -r
complete -c zhit -n "__fish_zhit_using_subcommand serve" -l slots -d 'Concurrent callers [default: one per process]' -r
complete -c zhit -n "__fish_zhit_using_subcommand serve" -l grace -d 'Time for running Hits to finish after SIGTERM [default: the layout\'s, or 10s]' -r
complete -c zhit -n "__fish_zhit_using_subcommand serve" -l on-broadcast -d 'Shell command that answers zhit broadcast' -r
complete -c zhit -n "__fish_zhit_using_subcommand serve" -l processes -d 'Number of processes [default: the layout\'s, or 1]' -r
complete -c zhit -n "__fish_zhit_using_subcommand serve" -l min-processes -d 'Keep N processes, even 0; start the rest on demand' -r
complete -c zhit -n "__fish_zhit_using_subcommand serve" -l shrink-after -d 'With --min-processes or --reuse: end a process after this time without a Hit [default: 5m]' -r
complete -c zhit -n "__fish_zhit_using_subcommand serve" -l max-memory -d 'Replace a process whose resident memory exceeds this, such as 500MiB' -r
complete -c zhit -n "__fish_zhit_using_subcommand serve" -l kill-memory -d 'Kill a process at once if its memory exceeds this, such as 2GiB; its Hits are lost' -r
complete -c zhit -n "__fish_zhit_using_subcommand serve" -l max-hits -d 'Replace a process after N Hits, to contain leaks' -r
complete -c zhit -n "__fish_zhit_using_subcommand serve" -l kill-after -d 'If each process has one slot: kill it this long after a deadline, losing its Hit [default: 500ms]' -r
complete -c zhit -n "__fish_zhit_using_subcommand serve" -l access-log -d 'Log each request as a line of JSON; - means stdout' -r -F
complete -c zhit -n "__fish_zhit_using_subcommand serve" -l record -d 'Record the requests and replies of each Hit in this directory, for zhit client --replay' -r -F
complete -c zhit -n "__fish_zhit_using_subcommand serve" -l record-failed -d 'Record each failed Hit, for zhit client --replay' -r -F
complete -c zhit -n "__fish_zhit_using_subcommand serve" -l record-max -d 'Largest input that a recording keeps in full [default: 64MiB]' -r
complete -c zhit -n "__fish_zhit_using_subcommand serve" -l crashes -d 'Directory for reports about a server that crashes or hangs [default: crashes in the runtime directory]' -r -F
complete -c zhit -n "__fish_zhit_using_subcommand serve" -l allow-read -d 'Let the sandbox read and run this file, or anything under this directory' -r -F
complete -c zhit -n "__fish_zhit_using_subcommand serve" -l allow-write -d 'Like --allow-read, and the sandbox may also create, change and remove files there' -r -F
complete -c zhit -n "__fish_zhit_using_subcommand serve" -l allow-home -d 'Make this path in your home directory readable at the same place in the sandbox\'s HOME' -r -F
complete -c zhit -n "__fish_zhit_using_subcommand serve" -l allow-env -d 'Pass this variable to the sandbox, besides PATH, LANG, LC_* and TZ' -r
complete -c zhit -n "__fish_zhit_using_subcommand serve" -l interval -d 'Time between heartbeats [default: the layout\'s, or 1s]' -r
complete -c zhit -n "__fish_zhit_using_subcommand serve" -l liveness -d 'Number of missed heartbeats after which a process counts as silent [default: the layout\'s, or 3]' -r
complete -c zhit -n "__fish_zhit_using_subcommand serve" -l patience -d 'How long to wait for an overdue answer before reporting a hang [default: the layout\'s, or 5s]' -r
complete -c zhit -n "__fish_zhit_using_subcommand serve" -s v -l verbose -d 'Show each step on stderr'
complete -c zhit -n "__fish_zhit_using_subcommand serve" -l per-request -d 'Run CMD anew for each request'
complete -c zhit -n "__fish_zhit_using_subcommand serve" -l reload -d 'Restart the server when a file in CMD changes'
complete -c zhit -n "__fish_zhit_using_subcommand serve" -l insecure -d 'Listen on TCP without TLS'
complete -c zhit -n "__fish_zhit_using_subcommand serve" -l server-speaks-first -d 'With --framing raw: reserve a slot as soon as a client connects'
complete -c zhit -n "__fish_zhit_using_subcommand serve" -l follow-layout -d 'On a guest\'s machine: also reread the key when the layout changes'
complete -c zhit -n "__fish_zhit_using_subcommand serve" -l no-follow-layout -d 'Ignore changes to the layout file until a reload or SIGHUP'
complete -c zhit -n "__fish_zhit_using_subcommand serve" -l fail-on-stderr -d 'Fail a request if the program writes to stderr during it'
complete -c zhit -n "__fish_zhit_using_subcommand serve" -l no-fail-on-stderr -d 'Let a request succeed even if the program writes to stderr'
complete -c zhit -n "__fish_zhit_using_subcommand serve" -l reuse -d 'Keep the program, and its state, for later Hits'
complete -c zhit -n "__fish_zhit_using_subcommand serve" -l reuse-without-marks -d 'Permit --reuse with --framing lines or a fixed --reply-end'
complete -c zhit -n "__fish_zhit_using_subcommand serve" -l interrupt -d 'At a deadline or a cancel, send SIGINT and keep the Hit if the program recovers'
complete -c zhit -n "__fish_zhit_using_subcommand serve" -l add-newline -d 'End each request with a newline if it lacks one, for scripts that use read'
complete -c zhit -n "__fish_zhit_using_subcommand serve" -l broadcast-to-server -d 'Let the server itself answer zhit broadcast'
complete -c zhit -n "__fish_zhit_using_subcommand serve" -l no-deadlines -d 'Wait for the server indefinitely while you debug it'
complete -c zhit -n "__fish_zhit_using_subcommand serve" -l preload -d 'Load the code once, and fork each process from it'
complete -c zhit -n "__fish_zhit_using_subcommand serve" -l stop-first -d 'Stop the old server before starting a new one, if two cannot run at the same time'
complete -c zhit -n "__fish_zhit_using_subcommand serve" -l full-trial -d 'Never shorten a new release\'s trial, even if callers must wait for it'
complete -c zhit -n "__fish_zhit_using_subcommand serve" -l plain-output -d 'Pass the output of the server to stderr unchanged, for example lines of JSON'
complete -c zhit -n "__fish_zhit_using_subcommand serve" -l output-in-errors -d 'If the server exits during a Hit, add its last output to the caller\'s error'
complete -c zhit -n "__fish_zhit_using_subcommand serve" -l live-stacks -d 'Hold a crashed server for a snapshot of its stacks; this is the default'
complete -c zhit -n "__fish_zhit_using_subcommand serve" -l no-live-stacks -d 'Do not hold a crashed server, and install no signal handlers in C or C++'
complete -c zhit -n "__fish_zhit_using_subcommand serve" -l record-raised -d 'With --record-failed, also keep Hits in which a method raised an error'
complete -c zhit -n "__fish_zhit_using_subcommand serve" -l sandbox -d 'Run the program without your files, variables and network'
complete -c zhit -n "__fish_zhit_using_subcommand serve" -l allow-network -d 'Let the sandbox use IPv4 and IPv6, including connections to this host'
complete -c zhit -n "__fish_zhit_using_subcommand serve" -l ignore-chmod -d 'Make changes to file modes, owners and timestamps in the sandbox succeed without any effect'
complete -c zhit -n "__fish_zhit_using_subcommand serve" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c zhit -n "__fish_zhit_using_subcommand serve" -s V -l version -d 'Print version'
complete -c zhit -n "__fish_zhit_using_subcommand listen" -l cluster -d 'Name of the cluster [default: the layout\'s, or default]' -r
complete -c zhit -n "__fish_zhit_using_subcommand listen" -l host -d 'Name of this machine in the cluster, not of a target [default: $ZHIT_HOST, the layout\'s entry for this machine, or the hostname]' -r
complete -c zhit -n "__fish_zhit_using_subcommand listen" -l key -d 'Secret key file for connections to other hosts [default: $ZHIT_KEY, ~/.config/zhit/key or /etc/zhit/key]' -r -F
complete -c zhit -n "__fish_zhit_using_subcommand listen" -l layout -d 'File that describes the cluster' -r -F
complete -c zhit -n "__fish_zhit_using_subcommand listen" -l pool -d 'The only pool that callers can use [default: they can choose any that isn\'t private]' -r
complete -c zhit -n "__fish_zhit_using_subcommand listen" -l framing -d 'Protocol of the socket [default: zhit]' -r -f -a "zhit\t'for sockets: the frames of docs/sockets.md'
raw\t'for sockets: unchanged bytes'"
complete -c zhit -n "__fish_zhit_using_subcommand listen" -l wait -d 'How long to wait for a slot [default: the layout\'s, or 5s to find a worker and then no limit]' -r
complete -c zhit -n "__fish_zhit_using_subcommand listen" -l timeout -d 'Deadline for each request [default: the layout\'s, or none]' -r
complete -c zhit -n "__fish_zhit_using_subcommand listen" -l ttl -d 'Free the slot if the client is silent for this long [default: the layout\'s, or 15s]' -r
complete -c zhit -n "__fish_zhit_using_subcommand listen" -l label -d 'Name for the Hit, shown in zhit ping --hits and in logs' -r
complete -c zhit -n "__fish_zhit_using_subcommand listen" -l mode -d 'Permissions of the socket, as for chmod [default: 600]' -r
complete -c zhit -n "__fish_zhit_using_subcommand listen" -l group -d 'Group of the socket; --mode 660 lets its members in' -r
complete -c zhit -n "__fish_zhit_using_subcommand listen" -l tls-cert -d 'The listener\'s certificate, in PEM format' -r -F
complete -c zhit -n "__fish_zhit_using_subcommand listen" -l tls-key -d 'The certificate\'s private key' -r -F
complete -c zhit -n "__fish_zhit_using_subcommand listen" -l tls-clients -d 'The CA that signs client certificates, and any revocation lists' -r -F
complete -c zhit -n "__fish_zhit_using_subcommand listen" -l idle -d 'End a Hit after this long without a request [default: never]' -r
complete -c zhit -n "__fish_zhit_using_subcommand listen" -l limit -d 'Maximum number of concurrent Hits; further clients wait [default: no limit]' -r
complete -c zhit -n "__fish_zhit_using_subcommand listen" -l max-waiting -d 'Refuse callers beyond the pool\'s slots plus N' -r
complete -c zhit -n "__fish_zhit_using_subcommand listen" -l interval -d 'Time between heartbeats [default: the layout\'s, or 1s]' -r
complete -c zhit -n "__fish_zhit_using_subcommand listen" -l liveness -d 'Number of missed heartbeats after which a process counts as silent [default: the layout\'s, or 3]' -r
complete -c zhit -n "__fish_zhit_using_subcommand listen" -l patience -d 'How long to wait for an overdue answer before reporting a hang [default: the layout\'s, or 5s]' -r
complete -c zhit -n "__fish_zhit_using_subcommand listen" -s v -l verbose -d 'Show each step on stderr'
complete -c zhit -n "__fish_zhit_using_subcommand listen" -l insecure -d 'Listen on TCP without TLS'
complete -c zhit -n "__fish_zhit_using_subcommand listen" -l server-speaks-first -d 'With --framing raw: reserve a slot as soon as a client connects'
complete -c zhit -n "__fish_zhit_using_subcommand listen" -l follow-layout -d 'On a guest\'s machine: also reread the key when the layout changes'
complete -c zhit -n "__fish_zhit_using_subcommand listen" -l no-follow-layout -d 'Ignore changes to the layout file until a reload or SIGHUP'
complete -c zhit -n "__fish_zhit_using_subcommand listen" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c zhit -n "__fish_zhit_using_subcommand listen" -s V -l version -d 'Print version'
complete -c zhit -n "__fish_zhit_using_subcommand top" -l cluster -d 'Name of the cluster [default: the layout\'s, or default]' -r
complete -c zhit -n "__fish_zhit_using_subcommand top" -l host -d 'Name of this machine in the cluster, not of a target [default: $ZHIT_HOST, the layout\'s entry for this machine, or the hostname]' -r
complete -c zhit -n "__fish_zhit_using_subcommand top" -l key -d 'Secret key file for connections to other hosts [default: $ZHIT_KEY, ~/.config/zhit/key or /etc/zhit/key]' -r -F
complete -c zhit -n "__fish_zhit_using_subcommand top" -l layout -d 'File that describes the cluster' -r -F
complete -c zhit -n "__fish_zhit_using_subcommand top" -l pool -d 'Show only this pool [default: all pools]' -r
complete -c zhit -n "__fish_zhit_using_subcommand top" -l interval -d 'Time between updates [default: 1s]' -r
complete -c zhit -n "__fish_zhit_using_subcommand top" -l count -d 'Without a terminal: number of updates [default: no limit]' -r
complete -c zhit -n "__fish_zhit_using_subcommand top" -l wait -d 'How long to wait for each answer [default: 5s]' -r
complete -c zhit -n "__fish_zhit_using_subcommand top" -s v -l verbose -d 'Show each step on stderr'
complete -c zhit -n "__fish_zhit_using_subcommand top" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c zhit -n "__fish_zhit_using_subcommand top" -s V -l version -d 'Print version'
complete -c zhit -n "__fish_zhit_using_subcommand metrics" -l cluster -d 'Name of the cluster [default: the layout\'s, or default]' -r
complete -c zhit -n "__fish_zhit_using_subcommand metrics" -l host -d 'Name of this machine in the cluster, not of a target [default: $ZHIT_HOST, the layout\'s entry for this machine, or the hostname]' -r
complete -c zhit -n "__fish_zhit_using_subcommand metrics" -l key -d 'Secret key file for connections to other hosts [default: $ZHIT_KEY, ~/.config/zhit/key or /etc/zhit/key]' -r -F
complete -c zhit -n "__fish_zhit_using_subcommand metrics" -l layout -d 'File that describes the cluster' -r -F
complete -c zhit -n "__fish_zhit_using_subcommand metrics" -l wait -d 'How long to wait for the broker [default: 5s]' -r
complete -c zhit -n "__fish_zhit_using_subcommand metrics" -s v -l verbose -d 'Show each step on stderr'
complete -c zhit -n "__fish_zhit_using_subcommand metrics" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c zhit -n "__fish_zhit_using_subcommand metrics" -s V -l version -d 'Print version'
complete -c zhit -n "__fish_zhit_using_subcommand reload" -l cluster -d 'Name of the cluster [default: the layout\'s, or default]' -r
complete -c zhit -n "__fish_zhit_using_subcommand reload" -l host -d 'Name of this machine in the cluster, not of a target [default: $ZHIT_HOST, the layout\'s entry for this machine, or the hostname]' -r
complete -c zhit -n "__fish_zhit_using_subcommand reload" -l key -d 'Secret key file for connections to other hosts [default: $ZHIT_KEY, ~/.config/zhit/key or /etc/zhit/key]' -r -F
complete -c zhit -n "__fish_zhit_using_subcommand reload" -l layout -d 'File that describes the cluster' -r -F
complete -c zhit -n "__fish_zhit_using_subcommand reload" -l except -d 'With --all: skip this host, for example because it is down (repeatable)' -r
complete -c zhit -n "__fish_zhit_using_subcommand reload" -l pool -d 'Reload only the workers and listeners of this pool [default: all, and the broker]' -r
complete -c zhit -n "__fish_zhit_using_subcommand reload" -l wait -d 'How long to wait for each host [default: 1m]' -r
complete -c zhit -n "__fish_zhit_using_subcommand reload" -l format -d 'How to print the result [default: text]' -r -f -a "text\t''
json\t''"
complete -c zhit -n "__fish_zhit_using_subcommand reload" -s v -l verbose -d 'Show each step on stderr'
complete -c zhit -n "__fish_zhit_using_subcommand reload" -l all -d 'Reload all hosts in turn, waiting for each host\'s trials to end'
complete -c zhit -n "__fish_zhit_using_subcommand reload" -l layout-only -d 'Reread the layout, but replace only servers whose settings have changed'
complete -c zhit -n "__fish_zhit_using_subcommand reload" -l allow-breaking -d 'Admit a release that can break callers, such as one that removes a method'
complete -c zhit -n "__fish_zhit_using_subcommand reload" -l strict -d 'Also wait for trials, and exit with 3 if anything at all is left out'
complete -c zhit -n "__fish_zhit_using_subcommand reload" -l no-strict -d 'Succeed even if a process needs a restart, or something is left out'
complete -c zhit -n "__fish_zhit_using_subcommand reload" -l json -d 'Short for --format json'
complete -c zhit -n "__fish_zhit_using_subcommand reload" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c zhit -n "__fish_zhit_using_subcommand reload" -s V -l version -d 'Print version'
complete -c zhit -n "__fish_zhit_using_subcommand drain" -l cluster -d 'Name of the cluster [default: the layout\'s, or default]' -r
complete -c zhit -n "__fish_zhit_using_subcommand drain" -l host -d 'Name of this machine in the cluster, not of a target [default: $ZHIT_HOST, the layout\'s entry for this machine, or the hostname]' -r
complete -c zhit -n "__fish_zhit_using_subcommand drain" -l key -d 'Secret key file for connections to other hosts [default: $ZHIT_KEY, ~/.config/zhit/key or /etc/zhit/key]' -r -F
complete -c zhit -n "__fish_zhit_using_subcommand drain" -l layout -d 'File that describes the cluster' -r -F
complete -c zhit -n "__fish_zhit_using_subcommand drain" -l wait -d 'How long to wait for the running Hits [default: no limit]' -r
complete -c zhit -n "__fish_zhit_using_subcommand drain" -l format -d 'How to print the result [default: text]' -r -f -a "text\t''
json\t''"
complete -c zhit -n "__fish_zhit_using_subcommand drain" -s v -l verbose -d 'Show each step on stderr'
complete -c zhit -n "__fish_zhit_using_subcommand drain" -l force -d 'Drain the host even if that leaves a pool without slots'
complete -c zhit -n "__fish_zhit_using_subcommand drain" -l strict -d 'Exit with 3 if a zhit serve keeps running, or the drain cannot be saved; this is the default'
complete -c zhit -n "__fish_zhit_using_subcommand drain" -l no-strict -d 'Succeed even if a zhit serve keeps running, or the drain cannot be saved'
complete -c zhit -n "__fish_zhit_using_subcommand drain" -l json -d 'Short for --format json'
complete -c zhit -n "__fish_zhit_using_subcommand drain" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c zhit -n "__fish_zhit_using_subcommand drain" -s V -l version -d 'Print version'
complete -c zhit -n "__fish_zhit_using_subcommand resume" -l cluster -d 'Name of the cluster [default: the layout\'s, or default]' -r
complete -c zhit -n "__fish_zhit_using_subcommand resume" -l host -d 'Name of this machine in the cluster, not of a target [default: $ZHIT_HOST, the layout\'s entry for this machine, or the hostname]' -r
complete -c zhit -n "__fish_zhit_using_subcommand resume" -l key -d 'Secret key file for connections to other hosts [default: $ZHIT_KEY, ~/.config/zhit/key or /etc/zhit/key]' -r -F
complete -c zhit -n "__fish_zhit_using_subcommand resume" -l layout -d 'File that describes the cluster' -r -F
complete -c zhit -n "__fish_zhit_using_subcommand resume" -l format -d 'How to print the result [default: text]' -r -f -a "text\t''
json\t''"
complete -c zhit -n "__fish_zhit_using_subcommand resume" -s v -l verbose -d 'Show each step on stderr'
complete -c zhit -n "__fish_zhit_using_subcommand resume" -l json -d 'Short for --format json'
complete -c zhit -n "__fish_zhit_using_subcommand resume" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c zhit -n "__fish_zhit_using_subcommand resume" -s V -l version -d 'Print version'
complete -c zhit -n "__fish_zhit_using_subcommand check" -l cluster -d 'Name of the cluster [default: the layout\'s, or default]' -r
complete -c zhit -n "__fish_zhit_using_subcommand check" -l host -d 'Name of this machine in the cluster, not of a target [default: $ZHIT_HOST, the layout\'s entry for this machine, or the hostname]' -r
complete -c zhit -n "__fish_zhit_using_subcommand check" -l key -d 'Secret key file for connections to other hosts [default: $ZHIT_KEY, ~/.config/zhit/key or /etc/zhit/key]' -r -F
complete -c zhit -n "__fish_zhit_using_subcommand check" -l layout -d 'File that describes the cluster' -r -F
complete -c zhit -n "__fish_zhit_using_subcommand check" -l format -d 'How to print the result [default: text]' -r -f -a "text\t''
json\t''"
complete -c zhit -n "__fish_zhit_using_subcommand check" -s v -l verbose -d 'Show each step on stderr'
complete -c zhit -n "__fish_zhit_using_subcommand check" -l json -d 'Short for --format json'
complete -c zhit -n "__fish_zhit_using_subcommand check" -l no-strict -d 'Exit with 0 even if a worker or listener would refuse to start'
complete -c zhit -n "__fish_zhit_using_subcommand check" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c zhit -n "__fish_zhit_using_subcommand check" -s V -l version -d 'Print version'
complete -c zhit -n "__fish_zhit_using_subcommand keygen" -l cluster -d 'Name of the cluster [default: the layout\'s, or default]' -r
complete -c zhit -n "__fish_zhit_using_subcommand keygen" -l host -d 'Name of this machine in the cluster, not of a target [default: $ZHIT_HOST, the layout\'s entry for this machine, or the hostname]' -r
complete -c zhit -n "__fish_zhit_using_subcommand keygen" -l key -d 'Secret key file for connections to other hosts [default: $ZHIT_KEY, ~/.config/zhit/key or /etc/zhit/key]' -r -F
complete -c zhit -n "__fish_zhit_using_subcommand keygen" -l layout -d 'File that describes the cluster' -r -F
complete -c zhit -n "__fish_zhit_using_subcommand keygen" -l out -d 'File for the secret key [default: ~/.config/zhit/key]' -r -F
complete -c zhit -n "__fish_zhit_using_subcommand keygen" -s v -l verbose -d 'Show each step on stderr'
complete -c zhit -n "__fish_zhit_using_subcommand keygen" -s y -d 'Print the public half of the key that you already have'
complete -c zhit -n "__fish_zhit_using_subcommand keygen" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c zhit -n "__fish_zhit_using_subcommand keygen" -s V -l version -d 'Print version'
complete -c zhit -n "__fish_zhit_using_subcommand completions" -l cluster -d 'Name of the cluster [default: the layout\'s, or default]' -r
complete -c zhit -n "__fish_zhit_using_subcommand completions" -l host -d 'Name of this machine in the cluster, not of a target [default: $ZHIT_HOST, the layout\'s entry for this machine, or the hostname]' -r
complete -c zhit -n "__fish_zhit_using_subcommand completions" -l key -d 'Secret key file for connections to other hosts [default: $ZHIT_KEY, ~/.config/zhit/key or /etc/zhit/key]' -r -F
complete -c zhit -n "__fish_zhit_using_subcommand completions" -l layout -d 'File that describes the cluster' -r -F
complete -c zhit -n "__fish_zhit_using_subcommand completions" -s v -l verbose -d 'Show each step on stderr'
complete -c zhit -n "__fish_zhit_using_subcommand completions" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c zhit -n "__fish_zhit_using_subcommand completions" -s V -l version -d 'Print version'
complete -c zhit -n "__fish_zhit_using_subcommand help; and not __fish_seen_subcommand_from broker worker client broadcast ping serve listen top metrics reload drain resume check keygen completions help" -f -a "broker" -d 'Route requests between the clients and workers of this host'
complete -c zhit -n "__fish_zhit_using_subcommand help; and not __fish_seen_subcommand_from broker worker client broadcast ping serve listen top metrics reload drain resume check keygen completions help" -f -a "worker" -d 'Serve requests with a program, a server or a builtin'
complete -c zhit -n "__fish_zhit_using_subcommand help; and not __fish_seen_subcommand_from broker worker client broadcast ping serve listen top metrics reload drain resume check keygen completions help" -f -a "client" -d 'Send requests to a slot and print the replies'
complete -c zhit -n "__fish_zhit_using_subcommand help; and not __fish_seen_subcommand_from broker worker client broadcast ping serve listen top metrics reload drain resume check keygen completions help" -f -a "broadcast" -d 'Send a request to every worker of a pool'
complete -c zhit -n "__fish_zhit_using_subcommand help; and not __fish_seen_subcommand_from broker worker client broadcast ping serve listen top metrics reload drain resume check keygen completions help" -f -a "ping" -d 'Show the broker, workers and slots'
complete -c zhit -n "__fish_zhit_using_subcommand help; and not __fish_seen_subcommand_from broker worker client broadcast ping serve listen top metrics reload drain resume check keygen completions help" -f -a "serve" -d 'Run your server and create a socket for its callers'
complete -c zhit -n "__fish_zhit_using_subcommand help; and not __fish_seen_subcommand_from broker worker client broadcast ping serve listen top metrics reload drain resume check keygen completions help" -f -a "listen" -d 'Create a socket that opens a Hit for each connection'
complete -c zhit -n "__fish_zhit_using_subcommand help; and not __fish_seen_subcommand_from broker worker client broadcast ping serve listen top metrics reload drain resume check keygen completions help" -f -a "top" -d 'Show pools, hosts, long requests and waiting clients, live'
complete -c zhit -n "__fish_zhit_using_subcommand help; and not __fish_seen_subcommand_from broker worker client broadcast ping serve listen top metrics reload drain resume check keygen completions help" -f -a "metrics" -d 'Serve metrics and the health of this host over HTTP'
complete -c zhit -n "__fish_zhit_using_subcommand help; and not __fish_seen_subcommand_from broker worker client broadcast ping serve listen top metrics reload drain resume check keygen completions help" -f -a "reload" -d 'Make hosts reread the layout and replace their servers'
complete -c zhit -n "__fish_zhit_using_subcommand help; and not __fish_seen_subcommand_from broker worker client broadcast ping serve listen top metrics reload drain resume check keygen completions help" -f -a "drain" -d 'Stop sending new Hits to a host and wait for running ones'
complete -c zhit -n "__fish_zhit_using_subcommand help; and not __fish_seen_subcommand_from broker worker client broadcast ping serve listen top metrics reload drain resume check keygen completions help" -f -a "resume" -d 'Return a drained host to service'
complete -c zhit -n "__fish_zhit_using_subcommand help; and not __fish_seen_subcommand_from broker worker client broadcast ping serve listen top metrics reload drain resume check keygen completions help" -f -a "check" -d 'Check a layout file and show what it would change'
complete -c zhit -n "__fish_zhit_using_subcommand help; and not __fish_seen_subcommand_from broker worker client broadcast ping serve listen top metrics reload drain resume check keygen completions help" -f -a "keygen" -d 'Create a key for this host or user, and print its public half'
complete -c zhit -n "__fish_zhit_using_subcommand help; and not __fish_seen_subcommand_from broker worker client broadcast ping serve listen top metrics reload drain resume check keygen completions help" -f -a "completions" -d 'Print the completion script for bash, zsh or fish'
complete -c zhit -n "__fish_zhit_using_subcommand help; and not __fish_seen_subcommand_from broker worker client broadcast ping serve listen top metrics reload drain resume check keygen completions help" -f -a "help" -d 'Print this message or the help of the given subcommand(s)'

# Names of the running cluster, such as pools. There are none if zhit needs too long.
function __fish_zhit_names
    set -l words (commandline -opc)
    timeout -s KILL 0.3 $words[1] ping --complete $words[2..] (string split -m 1 = -- (commandline -ct)) 2>/dev/null
end

complete -c zhit -n "__fish_zhit_needs_command" -l cluster -r -f -a "(__fish_zhit_names)"
complete -c zhit -n "__fish_zhit_needs_command" -l host -r -f -a "(__fish_zhit_names)"
complete -c zhit -n "__fish_zhit_using_subcommand broker" -l cluster -r -f -a "(__fish_zhit_names)"
complete -c zhit -n "__fish_zhit_using_subcommand broker" -l host -r -f -a "(__fish_zhit_names)"
complete -c zhit -n "__fish_zhit_using_subcommand worker" -l cluster -r -f -a "(__fish_zhit_names)"
complete -c zhit -n "__fish_zhit_using_subcommand worker" -l host -r -f -a "(__fish_zhit_names)"
complete -c zhit -n "__fish_zhit_using_subcommand worker" -l pool -r -f -a "(__fish_zhit_names)"
complete -c zhit -n "__fish_zhit_using_subcommand client" -l cluster -r -f -a "(__fish_zhit_names)"
complete -c zhit -n "__fish_zhit_using_subcommand client" -l host -r -f -a "(__fish_zhit_names)"
complete -c zhit -n "__fish_zhit_using_subcommand client" -l pool -r -f -a "(__fish_zhit_names)"
complete -c zhit -n "__fish_zhit_using_subcommand client" -l on -r -f -a "(__fish_zhit_names)"
complete -c zhit -n "__fish_zhit_using_subcommand client" -l close -r -f -a "(__fish_zhit_names)"
complete -c zhit -n "__fish_zhit_using_subcommand broadcast" -l cluster -r -f -a "(__fish_zhit_names)"
complete -c zhit -n "__fish_zhit_using_subcommand broadcast" -l host -r -f -a "(__fish_zhit_names)"
complete -c zhit -n "__fish_zhit_using_subcommand broadcast" -l pool -r -f -a "(__fish_zhit_names)"
complete -c zhit -n "__fish_zhit_using_subcommand broadcast" -l to -r -f -a "(__fish_zhit_names)"
complete -c zhit -n "__fish_zhit_using_subcommand ping status" -l cluster -r -f -a "(__fish_zhit_names)"
complete -c zhit -n "__fish_zhit_using_subcommand ping status" -l host -r -f -a "(__fish_zhit_names)"
complete -c zhit -n "__fish_zhit_using_subcommand ping status" -f -a "(__fish_zhit_names)"
complete -c zhit -n "__fish_zhit_using_subcommand ping status" -l pool -r -f -a "(__fish_zhit_names)"
complete -c zhit -n "__fish_zhit_using_subcommand serve" -l cluster -r -f -a "(__fish_zhit_names)"
complete -c zhit -n "__fish_zhit_using_subcommand serve" -l host -r -f -a "(__fish_zhit_names)"
complete -c zhit -n "__fish_zhit_using_subcommand serve" -l pool -r -f -a "(__fish_zhit_names)"
complete -c zhit -n "__fish_zhit_using_subcommand listen" -l cluster -r -f -a "(__fish_zhit_names)"
complete -c zhit -n "__fish_zhit_using_subcommand listen" -l host -r -f -a "(__fish_zhit_names)"
complete -c zhit -n "__fish_zhit_using_subcommand listen" -l pool -r -f -a "(__fish_zhit_names)"
complete -c zhit -n "__fish_zhit_using_subcommand top" -l cluster -r -f -a "(__fish_zhit_names)"
complete -c zhit -n "__fish_zhit_using_subcommand top" -l host -r -f -a "(__fish_zhit_names)"
complete -c zhit -n "__fish_zhit_using_subcommand top" -f -a "(__fish_zhit_names)"
complete -c zhit -n "__fish_zhit_using_subcommand top" -l pool -r -f -a "(__fish_zhit_names)"
complete -c zhit -n "__fish_zhit_using_subcommand metrics" -l cluster -r -f -a "(__fish_zhit_names)"
complete -c zhit -n "__fish_zhit_using_subcommand metrics" -l host -r -f -a "(__fish_zhit_names)"
complete -c zhit -n "__fish_zhit_using_subcommand reload" -l cluster -r -f -a "(__fish_zhit_names)"
complete -c zhit -n "__fish_zhit_using_subcommand reload" -l host -r -f -a "(__fish_zhit_names)"
complete -c zhit -n "__fish_zhit_using_subcommand reload" -f -a "(__fish_zhit_names)"
complete -c zhit -n "__fish_zhit_using_subcommand reload" -l pool -r -f -a "(__fish_zhit_names)"
complete -c zhit -n "__fish_zhit_using_subcommand drain" -l cluster -r -f -a "(__fish_zhit_names)"
complete -c zhit -n "__fish_zhit_using_subcommand drain" -l host -r -f -a "(__fish_zhit_names)"
complete -c zhit -n "__fish_zhit_using_subcommand drain" -f -a "(__fish_zhit_names)"
complete -c zhit -n "__fish_zhit_using_subcommand resume" -l cluster -r -f -a "(__fish_zhit_names)"
complete -c zhit -n "__fish_zhit_using_subcommand resume" -l host -r -f -a "(__fish_zhit_names)"
complete -c zhit -n "__fish_zhit_using_subcommand resume" -f -a "(__fish_zhit_names)"
complete -c zhit -n "__fish_zhit_using_subcommand check" -l cluster -r -f -a "(__fish_zhit_names)"
complete -c zhit -n "__fish_zhit_using_subcommand check" -l host -r -f -a "(__fish_zhit_names)"
complete -c zhit -n "__fish_zhit_using_subcommand keygen" -l cluster -r -f -a "(__fish_zhit_names)"
complete -c zhit -n "__fish_zhit_using_subcommand keygen" -l host -r -f -a "(__fish_zhit_names)"
complete -c zhit -n "__fish_zhit_using_subcommand completions" -l cluster -r -f -a "(__fish_zhit_names)"
complete -c zhit -n "__fish_zhit_using_subcommand completions" -l host -r -f -a "(__fish_zhit_names)"
