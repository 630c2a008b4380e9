# The layout of all pods. After a change, run: zhit check layout.yaml
cluster: default
hosts:
  zhit:
    # The pods behind the service zhit. If web.yaml is in another namespace: _zhit._tcp.zhit.NAMESPACE.svc.cluster.local
    srv: _zhit._tcp.zhit
    # Change this: the output of `zhit keygen --out key`. All these pods have the same key.
    key: zhit1jh42dunvxt0ttzdwx4ldktmpfdcd4g8g0fyaeqwdec2g4ejlspcqs4d9la # key
    direct_ports: 7430-7499
access:
  web:
    # Change this: the output of `zhit keygen --out web-key`
    key: zhit1r9kylv4cu34jepmr688xyp0ved6r3xfk89twkcswwjmtxr6s2e2qmp4zxs # web-key
    pools: [pages]
pools:
  pages:
    # Change this to your server. It must be in the image of zhit.yaml.
    handler:
      server: [/srv/clock]
      kill_memory: 200MiB            # must fit into the worker's container: see "Limit the memory" in README.md
    crashes: /var/lib/zhit/crashes
    slots: 16                        # threads in each pod
    grace: 60s                       # how long the Hits of a pod may take to finish when it is replaced
