"""Numbers as text and as JSON."""

import json
import pathlib
import re
import statistics

PAGES = ("performance.md", "internals/benchmarks.md")


def median(values):
    return statistics.median(values)


def figure(value):
    """Three digits that mean something, and thousands apart."""
    return f"{value:,.0f}" if abs(value) >= 100 else f"{value:.3g}"


def spread(values):
    """median (min to max)."""
    if len(values) == 1:
        return figure(median(values))
    return f"{figure(median(values))} ({figure(min(values))} to {figure(max(values))})"


def table(head, rows):
    """A Markdown table."""
    lines = ["| " + " | ".join(head) + " |", "|" + "---|" * len(head)]
    lines += ["| " + " | ".join(str(cell) for cell in row) + " |" for row in rows]
    return "\n".join(lines)


def stem(name: str) -> str:
    """Of the files of a report, whose name is the command that writes it."""
    return re.sub(r" --\w+ ", "-", name)


def publish(results: pathlib.Path, name: str, machine: str, docs: pathlib.Path) -> None:
    """Writes one report into its block in the documentation, if it has one."""
    place = re.compile(rf"(<!-- ./bench {name} -->\n).*?(<!-- end -->)", re.DOTALL)
    for page in (docs / page for page in PAGES if place.search((docs / page).read_text())):
        _, text = (results / f"{stem(name)}.md").read_text().split("\n", 1)  # without the heading
        block = f"{text.strip()}\n\nMeasured with {machine}.\n"
        page.write_text(place.sub(lambda match: match[1] + block + match[2], page.read_text()))


class Report:
    """Files of one mode in one folder: name.md and name.json."""

    def __init__(self, folder, name, heading):
        self.folder = folder
        self.name = stem(name)
        self.text = [f"## {heading}"]
        folder.mkdir(parents=True, exist_ok=True)

    def say(self, text):
        self.text.append(text)

    def end(self, data):
        text = "\n\n".join(self.text) + "\n"
        (self.folder / f"{self.name}.md").write_text(text)
        encoded = json.dumps(data, indent=1, default=vars)
        (self.folder / f"{self.name}.json").write_text(encoded + "\n")
        print(text, flush=True)
