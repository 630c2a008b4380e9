cluster: a
pools:
  one:
    handler: [cat]
    listen: {address: app.sock, mode: rw}
