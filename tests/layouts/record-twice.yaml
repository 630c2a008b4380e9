cluster: a
pools:
  one:
    handler: [cat]
    record: all
    record_failed: failed
