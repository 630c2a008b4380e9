cluster: a
pools:
  one:
    handler: [cat]
    listen: {address: '127.0.0.1:7000', mode: 660}
