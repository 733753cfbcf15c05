"""Draws figures of a benchmark as SVG."""
import math

PANEL_WIDTH = 240
LABELS_MAX = 5  # In a panel.


def short(value):
    for factor, unit in ((1e6, " M"), (1e3, " k")):
        if value >= factor:
            return f"{value / factor:.3g}{unit}"
    return f"{value:.3g}"


def panel(title, x_title, values, x_scale):
    """Yields the elements for {x: value}."""
    low, high, points = x_scale(min(values)), x_scale(max(values)), []
    yield f'<text x="120" y="18" font-weight="bold">{title}</text><text x="120" y="192">{x_title}</text>'
    yield '<path d="M25 30V160h190" fill="none" stroke="gray"/>'
    for at, value in sorted(values.items()):
        x = round(45 + 150 * (x_scale(at) - low) / (high - low or 1))
        y = round(160 - 110 * value / (max(values.values()) or 1))
        points.append(f"{x},{y}")
        if (len(values) - len(points)) % math.ceil(len(values) / LABELS_MAX) == 0:
            yield f'<text x="{x}" y="{y - 6}">{short(value)}</text><text x="{x}" y="175">{short(at)}</text>'
    yield f'<polyline points="{" ".join(points)}" fill="none" stroke="steelblue" stroke-width="2"/>'


def draw(path, runs, x_figure, y_figures, x_scale=math.log):
    """Draws a panel for each of y_figures, with a point for each store of each run."""
    columns = [figures for run in runs for figures in run["figures"].values()]
    out = [
        f'<svg xmlns="http://www.w3.org/2000/svg" width="{PANEL_WIDTH * len(y_figures)}" height="200" '
        'font-family="sans-serif" font-size="11" text-anchor="middle">',
        '<rect width="100%" height="100%" fill="white"/>',
    ]
    for n, name in enumerate(y_figures):
        if values := {figures[x_figure]: figures[name] for figures in columns if name in figures}:
            out += [f'<g transform="translate({PANEL_WIDTH * n})">', *panel(name, x_figure, values, x_scale), "</g>"]
    with open(path, "w") as file:
        file.write("\n".join(out + ["</svg>\n"]))
