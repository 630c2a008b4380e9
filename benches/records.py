"""Saves the figures of every round as JSON. Both pages, the chart and the README's table are written from this file alone."""

from __future__ import annotations

import dataclasses
import json
import math
from pathlib import Path
from typing import Any

from c_server import measure as c
from conditions import Conditions
from full import measure as full
from jobs import measure as jobs
from pool import measure as pool
from programs import measure as programs
from ratios import Figure
from real import measure as real
from rounds import Sizes
from starts import measure as starts

DIGITS = 6  # Of each figure. More would only make the file larger.


@dataclasses.dataclass(frozen=True)
class Record:
    """One measurement of a section."""

    conditions: Conditions
    date: str
    peers: tuple[str, ...]  # With their versions.
    was_busy: bool
    sizes: Sizes
    results: Any


def name_of(kind: type) -> str:
    return f"{kind.__module__}.{kind.__name__}"


# The classes that a record may contain. If you rename one of their fields, rename it in results.json too.
CLASSES: dict[str, type] = {
    name_of(kind): kind
    for kinds in (
        (Record, Conditions, Sizes, c.Results, c.Recovery, full.Load, full.Turn, jobs.Batch, pool.Results),
        (programs.Results, programs.Snapshot, real.Library, real.Load, starts.Preloaded, starts.Row),
    )
    for kind in kinds
}


def encode(value: Any) -> Any:
    """Whatever JSON lacks becomes an object whose only key names the type. That includes dicts, because their keys may be tuples."""
    if isinstance(value, Figure):
        return {"rounds": encode(value.rounds)}
    if (name := name_of(type(value))) in CLASSES:
        fields = value._asdict() if hasattr(value, "_asdict") else vars(value)
        return {name: {field: encode(one) for field, one in fields.items()}}
    if isinstance(value, dict):
        return {"dict": encode(list(value.items()))}
    if isinstance(value, (list, tuple)):
        return [encode(one) for one in value]
    if isinstance(value, float):
        return float(f"{value:.{DIGITS}g}") if math.isfinite(value) else {"float": str(value)}
    return value


def decode(value: Any) -> Any:
    if isinstance(value, list):
        return tuple(map(decode, value))
    if not isinstance(value, dict):
        return value
    ((name, content),) = value.items()
    if name in CLASSES:
        return CLASSES[name](**{field: decode(one) for field, one in content.items()})
    builders: dict[str, Any] = {"rounds": Figure.of, "dict": dict, "float": float}
    return builders[name](decode(content))


def load(file: Path) -> dict[str, Record]:
    """Returns the record of each section that has been measured."""
    return {name: decode(value) for name, value in json.loads(file.read_text()).items()} if file.exists() else {}


def save(file: Path, records: dict[str, Record]) -> None:
    """Writes one line per section, so that a diff shows which sections were measured. An interruption leaves the old file whole."""
    lines = (f'"{name}": {json.dumps(encode(record), separators=(",", ":"))}' for name, record in sorted(records.items()))
    draft = file.with_name(f"{file.name}.part")
    draft.write_text("{\n" + ",\n".join(lines) + "\n}\n")
    draft.replace(file)
