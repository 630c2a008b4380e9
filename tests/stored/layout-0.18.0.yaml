# Example layouts. Each part of this file, up to `---`, is the layout of one cluster. To try one:
#
#   zhit --layout examples.yaml --cluster desk worker --pool render
#
# zhit help layout explains all keys. Without --layout, zhit reads the file in $ZHIT_LAYOUT, ~/.config/zhit/layout.yaml or
# /etc/zhit/layout.yaml. On a single host you need no layout, because the flags suffice.
#
# The addresses 192.0.2.x are reserved for documentation. Replace them with those of your own hosts.

# One host, with a pool for each kind of handler.
cluster: desk
pools:
  render:
    handler: [sort, -n]              # a list runs without a shell, once for each request
    slots: 4
    grace: 30s
  count:
    handler: "tr -cs A-Za-z '\n' | sort -u | wc -l"   # a string runs with /bin/sh -c
  sessions:
    handler: [sh, -c, 'n=0; while read -r line; do n=$((n+1)); echo "$line $n"; done']
    framing: lines                   # runs once for each Hit; each request and reply is a line
    warm: 1                          # each slot keeps one spare process ready
    slots: 2
    limits:
      timeout: 1m                    # for each request; clients can only choose a shorter time
      frame_max: 64KiB               # zhit refuses longer requests
  sqlite:
    handler: [sqlite3, -bail]        # an interactive program; its clients can run code as the worker (docs/programs.md)
    request_end: ";\n.print {mark}"  # follows each request; the reply ends where the program prints the mark
  pages:
    handler: {server: [./server, --cache], max_hits: 10000}   # starts once; serves each Hit on its own connection and thread
    slots: 16
  pdf:
    handler: {server: [./pdf-server], processes: 4, max_memory: 500MiB}   # one Hit at a time in each process
    listen: {address: pdf.sock, wait: 5s, timeout: 1m}   # for zhit serve --pool pdf; paths are relative to this file
    kill_memory: 2GiB                # a process that allocates more is killed, and only its Hit is lost
    access_log: pdf.jsonl
  sql:
    handler: {connect: /run/postgresql/.s.PGSQL.5432}   # an already running server; use passwords, not peer authentication
    framing: raw                     # zhit passes its protocol unchanged
  echo:
    handler: {builtin: echo}
client:
  pool: render
  wait: 10s
---
# Three hosts on one machine, as in the README. Each command chooses its host with --host.
cluster: demo
insecure: true                       # no keys, so every user of this machine can send requests
hosts:
  alpha: 127.0.0.1:7401
  beta: 127.0.0.1:7402
  gamma: 127.0.0.1:7403
pools:
  default:
    handler: [sort]
    on_broadcast: echo cleared       # each worker runs this command once for zhit broadcast
---
# Two hosts with keys, and two web servers that may use one pool (docs/security.md). To get its key, run `zhit keygen` on each machine.
cluster: shop
hosts:
  alpha: {address: 192.0.2.4:7420, key: zhit1jh42dunvxt0ttzdwx4ldktmpfdcd4g8g0fyaeqwdec2g4ejlspcqs4d9la}
  beta: {address: 192.0.2.5:7420, key: zhit1r6pxsfjruc7mjpngzeehew2urpf6efcl4qa9k6kkv2ru9pcr6qvq43mmg7}
access:
  web: {key: zhit1r9kylv4cu34jepmr688xyp0ved6r3xfk89twkcswwjmtxr6s2e2qmp4zxs, pools: [render], hits: 20}
  web1: {pools: [render]}            # connects over TLS, with a certificate for this name, so it needs no key
pools:
  render:
    handler: [sort]
---
# Three hosts without keys. Clients on other hosts connect to the slots of alpha through the ports 7430 to 7499.
cluster: farm
insecure: true                       # anyone who reaches these addresses can run commands there (docs/security.md)
hosts:
  alpha:
    address: 192.0.2.1:7420
    direct_ports: 7430-7499
    tags: [gpu]
  beta: 192.0.2.2:7420               # short form, if a host has only an address
  gamma: 192.0.2.3:7420
pools:
  render:
    handler: [nice, sort]
    slots: 8
    tags: [cpu]
timing:
  interval: 500ms
  liveness: 4
  patience: 10s
---
# Longer timeouts for a slow machine under heavy load.
cluster: attic
pools:
  default:
    handler: [cat]
timing:
  interval: 2s
  liveness: 5
  patience: 1m
client:
  wait: 1m
  ttl: 2m
