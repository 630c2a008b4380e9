"""The client for PHP passes the conformance tests."""

# needs: php php-openssl openssl

from support import conformance

conformance("client", "php", "tls")
