# The layout of this machine's services. "zhit help layout" describes all keys.
# To check a change: zhit check /etc/zhit/layout.yaml
cluster: default

# A pool is a service that workers offer. This one runs your library's server, with a thread for each caller.
# To serve it at /run/zhit-pages.sock: systemctl enable --now zhit-serve@pages
#
#pools:
#  pages:
#    handler: {server: [/usr/local/bin/tcl]}
#    slots: 16
#    listen: {wait: 10s, timeout: 30s}
#    access_log: /var/log/zhit/pages.log    # optional: a line for each request
