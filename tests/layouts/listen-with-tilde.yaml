cluster: a
pools:
  one:
    handler: [cat]
    listen: ~/app.sock
