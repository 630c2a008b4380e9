cluster: a
pools:
  one:
    handler: [cat]
    access_log: true
