"""Draws a chart with pyplot. It has one current figure in a process, so two threads would draw into each other's charts.

pip install fastapi uvicorn matplotlib
uvicorn app:app
curl --json '{"pears": [1, 4, 2], "figs": [3, 3, 5]}' -o chart.png http://127.0.0.1:8000/chart
"""

import io

import matplotlib.pyplot as plt
import zhit
from fastapi import FastAPI, Response


class Chart:
    def __init__(self):
        plt.figure()

    def line(self, name: str, values: list[float]):
        plt.plot(values, label=name)
        plt.legend()

    def png(self) -> bytes:
        png = io.BytesIO()
        plt.savefig(png, format="png")
        return png.getvalue()

    def close(self):
        plt.close()


charts = zhit.Pool(Chart, processes=2, timeout=10, start_wait=20)
app = FastAPI()
app.add_exception_handler(zhit.Lost, lambda *_: Response("pyplot has crashed.\n", 502))
app.add_exception_handler(zhit.Busy, lambda *_: Response("Please try again later.\n", 503))
app.add_exception_handler(zhit.Timeout, lambda *_: Response("This chart takes too long.\n", 504))


@app.post("/chart")
async def draw(lines: dict[str, list[float]]):
    async with charts.open() as chart:
        for name, values in lines.items():
            await chart.line(name, values)
        return Response(await chart.png(), media_type="image/png")
