"""libraries/c/reference.md shows each public declaration of the three headers, exactly as they declare it, and no other."""

import re
from collections.abc import Iterator

from support import LIBRARIES

REFERENCE = (LIBRARIES / "c/reference.md").read_text()
HEADERS = {name: (LIBRARIES / "c" / name).read_text() for name in ("zhit.h", "zhit_methods.h", "zhit.hpp")}
GLOBAL = ""

# Names that users never write: plumbing that has to be public, and constructors that only zhit calls.
INTERNAL = re.compile(r"detail::|= (delete|default)$|^(explicit |~)progress\(|^incomplete\(")


def tidy(text: str) -> str:
    return " ".join(text.split())


def without_comments(source: str) -> str:
    """Also empties the literals, which may contain braces."""
    pattern = r"""/\*.*?\*/|//[^\n]*|("(?:\\.|[^"\\])*"|'(?:\\.|[^'\\])')"""
    return re.sub(pattern, lambda found: '""' if found[1] else "", source, flags=re.DOTALL)


def statements(source: str) -> Iterator[tuple[str, str]]:
    """Yields each outermost statement as its head and the text between its braces."""
    depth, start, opening = 0, 0, 0
    for mark in re.finditer(r"[{};]", source):
        depth += {"{": 1, "}": -1, ";": 0}[mark[0]]
        if mark[0] == "{" and depth == 1:
            opening = mark.start()
        elif depth == 0:
            end = mark.start() if mark[0] == ";" else opening
            yield tidy(source[start:end]), source[end + 1 : mark.start()]
            start = mark.end()


def c_declarations() -> Iterator[tuple[str, str]]:
    """Yields the scope and text of each declaration. A struct with all its fields is in the global scope too."""
    for name in "zhit.h", "zhit_methods.h":
        source = without_comments(HEADERS[name].partition("/* The implementation follows.")[0])
        yield from ((GLOBAL, macro) for macro in re.findall(r"^#define (ZHIT_\w*[^\W_])\b(?<!_H)", source, re.MULTILINE))
        for head, body in statements(re.sub(r"(?m)^#.*", "", source)):
            if function := re.search(r"static inline (.*\bzhit_\w*[^\W_]\(.*)", head):
                yield GLOBAL, function[1]
            elif struct := re.fullmatch(r"typedef struct (\w+)", head):
                yield from ((struct[1], field) for field, _ in statements(body))
            elif head.startswith("typedef enum"):
                yield from ((GLOBAL, member) for member in re.findall(r"\w+", body))
            elif head.startswith("struct "):
                yield GLOBAL, head.removeprefix("struct ")


def as_called(head: str) -> str:
    """Rewrites `template <class T, class F> R f(F g) const` as `R f<T>(F g)`, with the arguments that C++ cannot deduce."""
    head = re.sub(r", std::enable_if_t<.*, int> = 0", "", head)
    template = "".join(re.findall(r"^template <[^<>]*> ", head))
    rest = re.sub(r"^(inline )?(constexpr )?|(?<=\)) (const|noexcept|: .*)$", "", head.removeprefix(template))
    name, bracket, parameters = rest.partition("(")
    if kind := re.match(r"(?:using|struct) (\w+)", name):
        name = kind[1]
    elif "constexpr" in head:  # Nobody writes the type of a constant.
        name = name.split()[-1]
    explicit = [
        word + dots for dots, word in re.findall(r"(?:class|int)(\.\.\.)? (\w+)", template) if word not in re.findall(r"\w+", parameters)
    ]
    return name + (f"<{', '.join(explicit)}>" if explicit else "") + bracket + parameters


def cpp_declarations(source: str, scope: str = GLOBAL) -> Iterator[tuple[str, str]]:
    for head, body in statements(re.sub(r"\bpublic:", "", source if scope == GLOBAL else source.partition("private:")[0])):
        if head == "namespace zhit":
            yield from cpp_declarations(body)
        elif head.startswith(("namespace ", "using namespace ", "inline constexpr struct ")) or not head:
            continue
        elif kind := re.match(r"(?:template <[^>]*> )?(?:struct|class) ([\w:]+)", head):
            if kind[1] == "convert":  # Users supply its members.
                yield scope, as_called(head)
            elif not kind[1].startswith("detail::"):
                yield from cpp_declarations(body, kind[1])
        elif (text := as_called(head)) and not INTERNAL.search(text):
            yield scope, text


def declarations() -> set[tuple[str, str]]:
    source = re.sub(r"(?m)^#.*", "", without_comments(HEADERS["zhit.hpp"]))
    # `then` lives in a detail namespace that `zhit` imports, and its last parameter is always empty.
    (then,) = re.findall(r"^(auto then\(.*), Empty\.\.\.\)", source, re.MULTILINE)
    return {*c_declarations(), *cpp_declarations(source), (GLOBAL, then + ")")}


def entries(pattern: str) -> Iterator[tuple[str, str]]:
    """Yields the scope and text of the matching code spans, and of the lines in C blocks. A heading in backticks opens a scope."""
    for section in re.split(r"(?m)^#+ ", REFERENCE):
        heading = re.match(r"`(\w+)`\n", section)
        prose = re.sub(r"(?s)```.*?```", "", section)
        for span in map(tidy, re.findall(pattern, prose)):
            if struct := re.fullmatch(r"(\w+) \{(.*)\}", span):
                yield from ((struct[1], field) for field, _ in statements(struct[2]))
            else:
                yield (heading[1] if heading and not span.startswith("ZHIT_") else GLOBAL), span
        for block in re.findall(r"(?s)```c\n(.*?)```", section):
            yield from ((GLOBAL, line) for line, _ in statements(block))


def test_every_declaration_is_in_the_reference() -> None:
    assert sorted(declarations() - set(entries(r"`([^`]+)`"))) == []


def test_the_reference_lists_nothing_else() -> None:
    assert sorted(set(entries(r"(?m)^- `([^`]+)`")) - declarations()) == []
    declared = set(re.findall(r"\w+", without_comments("".join(HEADERS.values()))))
    assert set(re.findall(r"\b(?:zhit|ZHIT)_\w+", REFERENCE)) <= declared


def test_every_c_function_is_declared_before_the_implementation() -> None:
    """Otherwise, the first test would overlook it."""
    listed = " ".join(text for _, text in c_declarations())
    defined = re.findall(r"^static inline .*?\b(zhit_\w*[^\W_])\(", "".join(HEADERS.values()), re.MULTILINE)
    assert defined
    assert [name for name in defined if f"{name}(" not in listed] == []
