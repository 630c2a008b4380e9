cluster: a
pools:
  one:
    handler: [cat]
    broadcast_to_server: true
