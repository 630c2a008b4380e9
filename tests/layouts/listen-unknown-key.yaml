cluster: a
pools:
  one:
    handler: [cat]
    listen: {adress: app.sock}
