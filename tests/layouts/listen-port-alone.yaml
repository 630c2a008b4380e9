cluster: a
pools:
  one:
    handler: [cat]
    listen: 7000
