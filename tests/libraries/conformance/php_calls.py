"""The client for PHP passes the conformance tests for calls."""

# needs: php

from support import conformance

conformance("calls-client", "php-calls", "list")
