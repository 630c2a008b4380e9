"""The round trip of `zhit client` on its two routes, beside libzmq and NATS."""
