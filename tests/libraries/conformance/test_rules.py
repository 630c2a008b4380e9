"""The conformance suite covers the rules in docs/sockets.md."""

import re

import pytest
from support import LIBRARIES, ROOT

ONLY_FOR_CLIENTS = {"Lost Hits", "Servers", "Verdict"}


@pytest.mark.parametrize(("role", "rules_of_others"), [("client", set()), ("server", ONLY_FOR_CLIENTS)], ids=["client", "server"])
def test_each_rule_has_a_conversation_and_conversations_name_no_other_rule(monkeypatch, role, rules_of_others):
    monkeypatch.syspath_prepend(LIBRARIES / "conformance")
    from suite.notation import load

    section = (ROOT / "docs/sockets.md").read_text(encoding="utf-8").split("### Rules for clients and servers\n")[1].split("\n#")[0]
    rules = re.findall(r"^- \*\*(.+?)\.?\*\*", section, re.MULTILINE)
    assert rules and len(rules) == section.count("\n- "), "each rule must begin with its name in bold"
    named = {rule for conversation in load(role) for rule in conversation.rules}
    assert sorted(named) == sorted(set(rules) - rules_of_others)
