"""The results as tables in Markdown. Gear's share of a rate is above 1 if Gear is faster."""

from collections.abc import Callable
from dataclasses import dataclass
from statistics import median

from processes import Cost

MISSING = "–"

Figure = Callable[[Cost], float]


def seconds(cost: Cost) -> float:
    return cost.seconds


def processor_seconds(cost: Cost) -> float:
    return cost.processor_seconds


@dataclass(frozen=True)
class Result:
    """A job, its input in words, and the rounds of each engine whose answers were right."""

    job: str
    about: str
    costs: dict[str, list[Cost]]

    def median(self, engine: str, figure: Figure) -> float:
        return median(map(figure, self.costs[engine]))

    def share(self, engine: str, figure: Figure) -> str:
        if engine == "gear" or "gear" not in self.costs:
            return MISSING
        return f"{self.median(engine, figure) / self.median('gear', figure):.2f}"

    def details(self, engine: str) -> list[str]:
        took = f"{self.median(engine, seconds):.2f}"
        each = sorted(map(seconds, self.costs[engine]))
        return [
            took if len(each) == 1 else f"{took} ({each[0]:.2f} to {each[-1]:.2f})",
            f"{self.median(engine, processor_seconds):.2f}",
            f"{self.median(engine, lambda cost: cost.mebibytes):,.0f}",
            self.share(engine, seconds),
            self.share(engine, processor_seconds),
        ]

    def summary(self, engine: str, figure: Figure) -> str:
        if engine not in self.costs:
            return MISSING
        took, share = f"{self.median(engine, figure):.2f} s", self.share(engine, figure)
        return took if share == MISSING else f"{took} ({share})"


def markdown(head: list[str], rows: list[list[str]]) -> str:
    first, *rest = ("| " + " | ".join(cells) + " |" for cells in [head, *rows])
    return "\n".join([first, "|---" * len(head) + "|", *rest])


def details(results: list[Result]) -> str:
    """A row for each job and engine, with the medians of its rounds."""
    head = ["Job", "Input", "Engine", "Seconds", "Processor seconds", "Peak MiB"]
    head += ["Gear's share of its rate", "The same by processor time"]
    rows = [
        [result.job, result.about, engine, *result.details(engine)]
        for result in results
        for engine in result.costs
    ]
    return markdown(head, rows)


def summary(results: list[Result], engines: list[str]) -> str:
    """A row for each job, with each engine's time, and Gear's share in brackets."""
    rows = []
    for result in results:
        # The servers share the cores, so the elapsed time says little about the engine.
        is_kafka = result.job in ("kafka", "lake")
        job = f"{result.job}, processor time" if is_kafka else result.job
        figure = processor_seconds if is_kafka else seconds
        rows.append([job, result.about, *(result.summary(it, figure) for it in engines)])
    return markdown(["Job", "Input", *engines], rows)
