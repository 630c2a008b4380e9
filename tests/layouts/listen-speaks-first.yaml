cluster: a
pools:
  one:
    handler: [cat]
    listen: {server_speaks_first: true}
