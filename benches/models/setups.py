"""How each library is loaded and used. A loader returns a function whose result must not depend on preload."""

from __future__ import annotations

import hashlib
import io
import logging
import os
import threading
from collections.abc import Callable
from pathlib import Path
from typing import Any

Work = Callable[[], object]


def _fitted(model: Any) -> Work:
    import numpy as np

    rows = np.random.default_rng(1).random((2000, 20))
    model.fit(rows, rows.sum(axis=1))
    return lambda: round(float(model.predict(rows).sum()), 1)


def torch() -> Work:
    import torch

    torch.manual_seed(1)
    layer, rows = torch.nn.Linear(256, 256), torch.rand(1000, 256)
    return lambda: round(layer(rows).relu().mean().item(), 4)


def xgboost() -> Work:
    from xgboost import XGBRegressor

    return _fitted(XGBRegressor(n_estimators=3))


def lightgbm() -> Work:
    from lightgbm import LGBMRegressor

    return _fitted(LGBMRegressor(n_estimators=3, n_jobs=2, verbose=-1))


def sklearn() -> Work:
    from sklearn.ensemble import HistGradientBoostingRegressor

    return _fitted(HistGradientBoostingRegressor(max_iter=3))


def transformers() -> Work:
    import torch
    import transformers

    tokenizer = transformers.AutoTokenizer.from_pretrained(os.environ["MODELS"])
    model = transformers.AutoModel.from_pretrained(os.environ["MODELS"])

    def embed() -> object:
        with torch.inference_mode():
            states = model(**tokenizer(["One model serves every request."] * 8, return_tensors="pt")).last_hidden_state
        return [round(number, 3) for number in states.mean(dim=1)[0, :4].tolist()]

    return embed


def onnxruntime(has_line: bool = False) -> Work:
    import numpy as np
    import onnxruntime

    onnxruntime.disable_telemetry_events()
    options = onnxruntime.SessionOptions()
    options.intra_op_num_threads = 1 if has_line else 2
    session = onnxruntime.InferenceSession(os.environ["MODELS"] + "/onnx/model.onnx", options, ["CPUExecutionProvider"])
    inputs = {each.name: np.ones((4, 32), np.int64) for each in session.get_inputs()}
    return lambda: round(float(session.run(None, inputs)[0][0, 0, 0]), 3)


def pandas() -> Work:
    import pandas as pd

    frame = pd.DataFrame({"key": [1, 2] * 50_000, "value": range(100_000)})
    return lambda: frame.groupby("key").sum().to_csv()


def polars() -> Work:
    import polars as pl

    return lambda: pl.DataFrame({"key": [1, 2] * 50_000, "value": range(100_000)}).group_by("key").sum().sort("key").write_csv()


def matplotlib() -> Work:
    from matplotlib.figure import Figure

    def draw() -> object:
        figure, image = Figure(), io.BytesIO()
        figure.add_subplot(title="Sales").plot([1, 4, 2])
        figure.savefig(image, format="png")
        return hashlib.sha256(image.getvalue()).hexdigest()

    return draw


def pillow() -> Work:
    from PIL import Image

    return lambda: hashlib.sha256(Image.radial_gradient("L").resize((99, 99)).tobytes()).hexdigest()


def pyvips() -> Work:
    import pyvips

    pyvips.cache_set_max(0)  # Otherwise a copy would only look up the result of the warm-up.
    return lambda: round(pyvips.Image.xyz(1000, 1000).gaussblur(2).avg(), 2)


def _logged(write: Callable[[str], object]) -> Work:
    def log() -> object:
        write(line := os.urandom(8).hex())
        return Path(os.environ["LOG"]).read_text().count(line)

    return log


def django(has_line: bool = False) -> Work:
    import django
    from django.conf import settings

    handler = {"class": "logging.FileHandler", "filename": os.environ["LOG"], "delay": has_line}
    settings.configure(LOGGING={"version": 1, "handlers": {"file": handler}, "root": {"handlers": ["file"]}})
    django.setup()
    return _logged(logging.getLogger("shop").warning)


def loguru(has_line: bool = False) -> Work:
    from loguru import logger

    logger.remove()
    logger.add(os.environ["LOG"], delay=has_line)
    return _logged(logger.warning)


def opentelemetry() -> Work:
    from opentelemetry.sdk.trace import TracerProvider
    from opentelemetry.sdk.trace.export import BatchSpanProcessor, ConsoleSpanExporter

    provider, exported = TracerProvider(), threading.Semaphore(0)

    def note(_: object) -> str:
        exported.release()
        return ""

    provider.add_span_processor(BatchSpanProcessor(ConsoleSpanExporter(formatter=note), schedule_delay_millis=10))

    def trace() -> object:
        provider.get_tracer("shop").start_span("page").end()
        return exported.acquire()

    return trace


class Library:
    """`way` is "warm" (load and run in the template), "cold" (only load there) or "setup". With "+line", the loader applies its remedy."""

    work: Work | None = None

    @classmethod
    def preload(cls, name: str, way: str) -> None:
        if way != "setup":
            cls.setup(name, way)
        if way.startswith("warm"):
            cls().run()

    @classmethod
    def setup(cls, name: str, way: str) -> None:
        cls.work = cls.work or globals()[name](*[True] * way.endswith("+line"))

    def run(self) -> object:
        assert Library.work
        return Library.work()

    def worker(self) -> int:
        return os.getppid()

    def crash(self) -> None:
        os.abort()
