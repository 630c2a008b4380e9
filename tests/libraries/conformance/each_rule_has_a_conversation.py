"""Each rule in docs/sockets.md has a conversation, and conversations name only these rules."""

# needs: python3

import re
import sys

from support import LIBRARIES, ROOT, equal

sys.path.insert(0, str(LIBRARIES / "conformance"))

from suite.notation import load

section = (ROOT / "docs/sockets.md").read_text(encoding="utf-8").split("### Rules for clients and servers\n")[1].split("\n#")[0]
rules = re.findall(r"^- \*\*(.+?)\.?\*\*", section, re.MULTILINE)
assert rules and len(rules) == section.count("\n- "), "each rule must begin with its name in bold"

for role, rules_of_others in (("client", set()), ("server", {"Lost Hits", "Servers"})):
    named = {rule for conversation in load(role) for rule in conversation.rules}
    equal((role, sorted(named)), (role, sorted(set(rules) - rules_of_others)))
