#!/usr/bin/env python3
"""Reproduces the figures in docs/preload.md. Install zhit's wheel and requirements.txt first. It downloads two models of 90 MB each."""

from __future__ import annotations

import argparse
import contextlib
import os
import re
import resource
import statistics
import sys
import tempfile
import time
from pathlib import Path

import zhit

# The ways to try for each library (see setups.Library). The manual advises the last one.
WAYS = {
    **{name: ["warm"] for name in ("torch", "xgboost", "lightgbm", "sklearn", "pandas", "matplotlib", "pillow", "opentelemetry")},
    "transformers": ["warm"],
    "onnxruntime": ["warm", "warm+line"],
    "polars": ["warm", "cold"],
    "pyvips": ["warm", "cold"],
    "django": ["warm", "cold+line"],
    "loguru": ["warm", "cold+line"],
}
MODELS = Path(__file__).resolve().parents[2] / "target/minilm"
SETTINGS = {"MODELS": str(MODELS), "OMP_NUM_THREADS": "2", "HF_HUB_DISABLE_TELEMETRY": "1", "ORT_DISABLE_TELEMETRY": "1"}
START_SECONDS = 600
HANG_SECONDS = 15  # A call that takes longer counts as a hang.
COPIES = 3  # Each must return the same output as a server without preload.
SERVERS = 4
ROUNDS = 3


def download() -> None:
    from huggingface_hub import hf_hub_download

    files = dict.fromkeys(("config.json", "model.safetensors", "tokenizer.json", "tokenizer_config.json"), "sentence-transformers")
    for name, owner in {**files, "onnx/model.onnx": "Xenova"}.items():
        if not (MODELS / name).exists():
            hf_hub_download(f"{owner}/all-MiniLM-L6-v2", name, local_dir=MODELS)


def pool_of(name: str, way: str, processes: int = 1, max_hits: int | None = None) -> zhit.Pool:
    return zhit.Pool(
        "setups:Library",
        setup_args=[name, way],
        preload=way != "setup",
        sandbox=zhit.Sandbox(read=[MODELS], write=[Path(os.environ["LOG"]).parent], env=[*SETTINGS, "LOG"]),
        processes=processes,
        max_hits=max_hits,
        wait=START_SECONDS,
        timeout=HANG_SECONDS,
    )


def check(name: str) -> bool:
    """Prints the outcome of each way, and returns whether the advised one works."""
    with pool_of(name, "setup") as pool:
        expected = [pool.call("run")] * COPIES
    for way in WAYS[name]:
        try:
            with pool_of(name, way, max_hits=1) as pool:
                outputs = [pool.call("run") for _ in range(COPIES)]
            outcome = "same output" if outputs == expected else f"{outputs} instead of {expected}"
        except zhit.Timeout:
            outcome = "hangs"
        except (RuntimeError, zhit.Lost) as error:
            outcome = str(error).splitlines()[-1]
        print(f"| {name} | {way} | {outcome} |", flush=True)
    return outcome == "same output"


def memory_of_children(worker: int) -> float:
    """The proportional set size of the servers and their template, in MiB."""
    total = 0
    for process in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            if f"\nPPid:\t{worker}\n" in (process / "status").read_text() and b"boot.main()" in (process / "cmdline").read_bytes():
                total += sum(map(int, re.findall(r"\nPss: +(\d+)", (process / "smaps_rollup").read_text())))
    return total / 1024


def measure(way: str) -> tuple[float, float, object]:
    """Returns the memory, the seconds from a crash to the replacement's first result, and that result."""
    with pool_of("transformers", way, SERVERS) as pool, contextlib.ExitStack() as stack:
        pages = [stack.enter_context(pool.open()) for _ in range(SERVERS)]
        for page in pages:
            page.run()
        memory, start = memory_of_children(pages[0].worker()), time.monotonic()
        with contextlib.suppress(zhit.Lost):
            pages[0].crash()
        output = pool.call("run")  # The other servers are still reserved.
        return memory, time.monotonic() - start, output


def compare() -> bool:
    ways = "setup", "warm"
    rounds = [{way: measure(way) for way in ways} for _ in range(ROUNDS)]
    for way in ways:
        memory, seconds, _ = zip(*(each[way] for each in rounds))
        spread = f"{min(seconds):.2f} to {max(seconds):.2f}"
        print(f"| MiniLM | {way} | {statistics.median(memory):.0f} MiB | {statistics.median(seconds):.2f} s ({spread}) |")
    return len({repr(each[way][2]) for each in rounds for way in ways}) == 1


def main() -> None:
    names = [*WAYS, "minilm"]
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("names", nargs="*", default=names, metavar="NAME", help=f"any of {', '.join(names)}; the default is all")
    chosen = parser.parse_args().names
    if unknown := set(chosen) - set(names):
        parser.error(f"cannot try {', '.join(sorted(unknown))}: there is no such setup; see --help")
    resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
    with tempfile.TemporaryDirectory() as folder:
        os.environ.update(SETTINGS, LOG=f"{folder}/shop.log")
        download()
        failed = [name for name in chosen if not (compare() if name == "minilm" else check(name))]
    sys.exit(f"the output differs with preload: {', '.join(failed)}" if failed else 0)


if __name__ == "__main__":
    main()
