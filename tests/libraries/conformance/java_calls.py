"""The client for Java passes the conformance tests for calls, in a German locale."""

# needs: javac

import os

from support import conformance

os.environ["JAVA_TOOL_OPTIONS"] = "-Duser.language=de -Duser.country=DE"
conformance("calls-client", "java-calls", "ndarray", "stream", "pieces")
