# Layouts of zhit, one document each. `zhit --layout examples.yaml --cluster desk worker --pool render` takes one; man
# zhit-layout(5) says what each key means. Without --layout zhit looks for $ZHIT_LAYOUT, ~/.config/zhit/layout.yaml and
# /etc/zhit/layout.yaml, and needs none of them: one host, and whatever the flags say.

# One host, whatever its name, with a pool for each kind of handler.
cluster: desk
pools:
  render:
    handler: [sort, -n]              # executed as it is, once for each request
    slots: 4
    grace: 30s
  count:
    handler: "tr -cs A-Za-z '\n' | sort -u | wc -l"   # a text goes to /bin/sh -c
  sessions:
    handler: [sh, -c, 'n=0; while read -r line; do n=$((n+1)); echo "$line $n"; done']
    framing: lines                   # once for each Hit, asked line by line
    warm: 1                          # one is started ahead on each slot
    slots: 2
    limits:
      timeout: 1m                    # of each request, whatever its client asks
      frame_max: 64KiB               # a request longer than that is refused
  pages:
    handler: {server: [./server, --cache], max_hits: 10000}   # started once; each Hit has a connection, and a thread, of its own
    slots: 16
  sql:
    handler: {connect: /run/postgresql/.s.PGSQL.5432}   # it runs already
    framing: raw                     # and speaks its own protocol
  echo:
    handler: {builtin: echo}
client:
  pool: render
  wait: 10s
---
# Two hosts that know each other by their keys, and a web server that may use one pool (docs/security.md). `zhit keygen`, run on
# each, prints the keys.
cluster: shop
hosts:
  alpha: {address: 10.0.0.4:7420, key: zhit1jh42dunvxt0ttzdwx4ldktmpfdcd4g8g0fyaeqwdec2g4ejlspcqs4d9la}
  beta: {address: 10.0.0.5:7420, key: zhit1r6pxsfjruc7mjpngzeehew2urpf6efcl4qa9k6kkv2ru9pcr6qvq43mmg7}
access:
  web: {key: zhit1r9kylv4cu34jepmr688xyp0ved6r3xfk89twkcswwjmtxr6s2e2qmp4zxs, pools: [render], hits: 20}
pools:
  render:
    handler: [sort]
---
# Three hosts, each reached by the others at its address; its slots at ports of their own.
cluster: farm
insecure: true                       # whoever reaches these addresses runs commands as the workers' user: trust them all
hosts:
  alpha:
    address: 10.0.0.1:7420
    direct_ports: 7430-7499
    tags: [gpu]
  beta: 10.0.0.2:7420                # short for an address alone
  gamma: 10.0.0.3:7420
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
# Patient: a slow machine under load.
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
