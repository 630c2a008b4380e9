cluster: a
pools:
  one:
    handler: [cat]
    listen: {address: '0.0.0.0:7000', tls_cert: a.pem}
