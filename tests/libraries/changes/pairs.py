"""Seeded pairs of interfaces. Each pair has its own names, so that one server can offer a side of them all."""

from __future__ import annotations

import itertools
from collections.abc import Iterator
from dataclasses import dataclass, replace

from .kinds import DEFAULT, Dice, Kind

CPP, PYTHON, JAVA, TYPESCRIPT = "cpp", "python", "java", "typescript"


@dataclass(frozen=True)
class Side:
    """One release of a pair. A call is an expression in which `new_` is the server under test, and `old` has the caller's release."""

    number: int

    def declarations(self, is_cpp: bool) -> list[str]:
        return []

    def methods(self, is_cpp: bool) -> list[str]:
        """Returns the bindings in C++, or the methods in Python."""
        raise NotImplementedError

    def calls(self, caller: str, server: str, successor: Side, next_server: str) -> Iterator[str]:
        """Yields every kind of call that this release allows if it is written in the language `server`."""
        raise NotImplementedError


def call(caller: str, target: str, **arguments: object) -> str:
    if caller == TYPESCRIPT:
        fields = ", ".join(map("{}: {}".format, arguments, arguments.values()))
        return f"(await {target}({fields and '{' + fields + '}'}))"
    return f"{target}({', '.join(map(str, arguments.values()))})"


@dataclass(frozen=True)
class Parameter:
    name: str
    value: int  # What callers mean by it. The server refuses any other value, which was meant for another parameter.
    has_default: bool


@dataclass(frozen=True)
class Signature(Side):
    """A method with integer parameters. C++ ignores what only Python has."""

    name: str
    parameters: tuple[Parameter, ...]
    positional: int = 0  # So many parameters precede the slash.
    keywords: int = 0  # So many follow the star.
    takes_args: bool = False
    takes_kwargs: bool = False

    @classmethod
    def pair(cls, number: int, dice: Dice) -> tuple[Side, Side]:
        count, required = dice.randint(2, 3), dice.randint(1, 3)
        all_ = tuple(Parameter(name, index + 1, index >= required) for index, name in enumerate("abc"[:count]))
        old = cls(number, f"m{number}", all_, *(dice.random() < 0.25 for _ in range(4)))
        index = dice.randrange(count)
        before, one, after = all_[:index], all_[index], all_[index + 1 :]
        lists = [
            (*before, replace(one, name="other"), *after),
            (*before, replace(one, has_default=not one.has_default), *after),
            (*before, Parameter("added", DEFAULT, True), one, *after),
            (*all_[:-2], all_[-1], all_[-2]),
            (*all_, Parameter("added", DEFAULT, False)),
            *[(*all_, Parameter("added", DEFAULT, True))] * 2,
        ]
        news = [replace(old, parameters=tuple(sorted(each, key=lambda one: one.has_default))) for each in lists]
        news += [
            replace(old, name=f"renamed{number}"),
            replace(old, positional=1 - old.positional),
            replace(old, keywords=1 - old.keywords),
        ]
        news.append(replace(old, takes_args=not old.takes_args) if dice.random() < 0.5 else replace(old, takes_kwargs=not old.takes_kwargs))
        return old, dice.choice(news)

    def methods(self, is_cpp: bool) -> list[str]:
        words = [one.name + f" = {one.value}" * one.has_default for one in self.parameters]
        if is_cpp:
            typed = ", ".join(f"int64_t {one.name}" for one in self.parameters)
            checks = " ".join(f"expect({one.name} == {one.value});" for one in self.parameters)
            return [f'server.function("{self.name}({", ".join(words)})", []({typed}) {{ {checks} }});']
        words = [word.replace(one.name, f"{one.name}: int", 1) for word, one in zip(words, self.parameters)]
        if self.takes_args or self.keywords:
            words.insert(len(words) - self.keywords, "*args" if self.takes_args else "*")
        words[self.positional : self.positional] = ["/"] * self.positional
        checks = [f"{one.name} == {one.value}" for one in self.parameters]
        # An argument that lands in *args or **kwargs by mistake is lost.
        checks += ["set(args) <= {0}"] * self.takes_args + ["set(kwargs) <= {'extra'}"] * self.takes_kwargs
        return [f"def {self.name}({', '.join(['self', *words, *['**kwargs'] * self.takes_kwargs])}) -> None: assert {' and '.join(checks)}"]

    def calls(self, caller: str, server: str, successor: Side, next_server: str) -> Iterator[str]:
        own = self if server == PYTHON else Signature(self.number, self.name, self.parameters)
        required = [one for one in own.parameters if not one.has_default]
        for given in required, list(own.parameters):
            if caller == TYPESCRIPT:
                yield call(caller, f"new_.{own.name}", **{one.name: one.value for one in given})
            elif caller == JAVA:
                setters = "".join(f".{one.name}({one.value})" for one in given if one.has_default)
                words = [str(one.value) for one in required] + [f"new Api.{own.name.title()}Options(){setters}"] * bool(setters)
                yield f"new_.{own.name}({', '.join(words)})"
            else:
                most = len(own.parameters) - own.keywords
                for count in range(min(own.positional, len(given)), min(most, len(given)) + 1):
                    words = [str(one.value) for one in given[:count]] + ["0"] * (own.takes_args and count == most)
                    words += [f"{one.name}={one.value}" for one in given[count:]] + ["extra=0"] * own.takes_kwargs
                    yield f"new_.{own.name}({', '.join(words)})"


@dataclass(frozen=True)
class Typed(Side):
    """A method that takes or returns a type. The callers fetch their arguments from the old server's `sample`."""

    kind: Kind
    is_argument: bool

    @classmethod
    def pair(cls, number: int, dice: Dice) -> tuple[Side, Side]:
        kind, is_argument = dice.kind(dice.choice([0, 1, 1, 2])), dice.random() < 0.5
        return cls(number, kind, is_argument), cls(number, dice.change(kind), is_argument)

    def _declared(self) -> list[Kind]:
        return list(dict.fromkeys(kind for kind in self.kind.walk() if kind.name))

    def declarations(self, is_cpp: bool) -> list[str]:
        return [kind.declaration(is_cpp) for kind in self._declared()]

    def methods(self, is_cpp: bool) -> list[str]:
        own, samples = self.kind.spell(is_cpp), self.kind.samples(is_cpp)
        giver = f"sample{self.number}" if self.is_argument else f"m{self.number}"
        if is_cpp:
            cases = " ".join(f"if (index == {index}) return {sample};" for index, sample in enumerate(samples))
            give = f'server.function("{giver}(index)", [](int64_t index) -> {own} {{ {cases} std::abort(); }});'
            take = f'server.function("m{self.number}(x)", []({own}) {{}});'
            return [*map(Kind.binding, self._declared()), give, *[take] * self.is_argument]
        give = f"def {giver}(self, index: int) -> {own}: return [{', '.join(samples)}][index]"
        return [give, *[f"def m{self.number}(self, x: {own}) -> None: assert {self.kind!r}.holds(x, False)"] * self.is_argument]

    def calls(self, caller: str, server: str, successor: Side, next_server: str) -> Iterator[str]:
        assert isinstance(successor, Typed)
        method = f"new_.m{self.number}"
        if not self.is_argument:
            for index in range(len(successor.kind.samples(next_server == CPP))):
                result = call(caller, method, index=index)
                yield f"expect({self.kind!r}.holds({result}, {server == CPP}))" if caller == PYTHON else result
            return
        for index in range(len(self.kind.samples(server == CPP))):
            sample = call(caller, f"old.sample{self.number}", index=index)
            is_option = (caller, server, self.kind.form) == (JAVA, CPP, "optional")
            yield call(caller, method, x=f"new Api.M{self.number}Options().x({sample})" if is_option else sample)
        if caller == PYTHON and server == CPP:
            omitted = [key for key, part in zip(self.kind.keys, self.kind.parts) if part.has_default or part.form == "optional"]
            yield from (f"{method}(x=without(old.sample{self.number}(0), {key!r}))" for key in omitted)
            yield from [f"{method}()"] * (self.kind.form == "optional")
            yield from [f"{method}(x=1.5)"] * (self.kind.form == "duration")


@dataclass(frozen=True)
class Handles(Side):
    """Two classes, of which `owner` has a method. One method of the server takes a handle, and one returns one."""

    derives: bool  # Whether B derives from A.
    owner: str
    taken: str
    returned: str
    has_b: bool = True

    @classmethod
    def pair(cls, number: int, dice: Dice) -> tuple[Side, Side]:
        old = cls(number, dice.random() < 0.75, *dice.choices("AB", k=3))
        other = {"A": "B", "B": "A"}
        changes = [{"derives": not old.derives}, *({key: other[getattr(old, key)]} for key in ("owner", "taken", "returned"))]
        return old, dice.choice([*(replace(old, **each) for each in changes), cls(number, False, "A", "A", "A", False)])  # type: ignore[arg-type]

    def _is_a(self, name: str, base: str) -> bool:
        return name == base or (self.derives and name == "B")

    def _classes(self) -> list[str]:
        return ["A", "B"][: 1 + self.has_b]

    def declarations(self, is_cpp: bool) -> list[str]:
        bases = {"A": "", "B": f"A{self.number}" * self.derives}
        if is_cpp:
            return [f"struct {name}{self.number} {bases[name] and ': ' + bases[name]} {{}};" for name in self._classes()]
        bodies = {name: "def size(self) -> int: return 1" if name == self.owner else "pass" for name in "AB"}
        return [f"@handle\nclass {name}{self.number}({bases[name]}):\n    {bodies[name]}" for name in self._classes()]

    def methods(self, is_cpp: bool) -> list[str]:
        number, taken = self.number, f"{self.taken}{self.number}"
        makers = {f"{name.lower()}{number}": f"{name}{number}" for name in self._classes()} | {f"m{number}": f"{self.returned}{number}"}
        if not is_cpp:
            use = f"def use{number}(self, x: {taken}) -> None: assert isinstance(x, {taken})"
            return [use, *(f"def {name}(self) -> {made}: return {made}()" for name, made in makers.items())]
        rows = []
        for name in self._classes():
            method = f'.method("size()", []({name}{number} &) {{ return int64_t(1); }})' * (name == self.owner)
            rows.append(f'server.type<{name}{number}{f", A{number}" * (self.derives and name == "B")}>("{name}{number}"){method};')
        rows += [f'server.function("{name}()", [] {{ return {made}(); }});' for name, made in makers.items()]
        return [*rows, f'server.function("use{number}(x)", []({taken} &) {{}});']

    def calls(self, caller: str, server: str, successor: Side, next_server: str) -> Iterator[str]:
        for maker, made in [*((name.lower(), name) for name in self._classes()), ("m", self.returned)]:
            handle = call(caller, f"new_.{maker}{self.number}")
            yield call(caller, f"{handle}.size") if self._is_a(made, self.owner) else handle
            if self._is_a(made, self.taken):
                yield call(caller, f"new_.use{self.number}", x=handle)


def pairs(seed: int, count: int) -> list[tuple[Side, Side]]:
    """Half of the changes go backwards, so that each addition is also tried as a removal."""
    found = []
    for number, family in zip(range(count), itertools.cycle([Typed, Signature, Typed, Typed, Handles, Typed, Signature, Typed])):
        dice = Dice(seed, number)
        first, second = family.pair(number, dice)  # type: ignore[attr-defined]
        found.append((first, second) if dice.random() < 0.5 else (second, first))
    return found
