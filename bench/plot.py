"""Draws the figures of a benchmark as SVG."""
import math


def write_plot(path, x_title, x_label, panels):
    """Draws panels side by side. `panels` is {title: {x: value}}; x is logarithmic, and x_label(x) returns its text."""
    out = [f'<svg xmlns="http://www.w3.org/2000/svg" width="{220 * len(panels)}" height="200" font-family="sans-serif" font-size="11" '
           'text-anchor="middle">', '<rect width="100%" height="100%" fill="white"/>']
    for n, (title, values) in enumerate(panels.items()):
        low, high = math.log(min(values)), math.log(max(values))
        points = {at: (round(220 * n + 35 + 150 * (math.log(at) - low) / (high - low or 1)),
                       round(160 - 110 * value / (max(values.values()) or 1))) for at, value in sorted(values.items())}
        out += [f'<text x="{220 * n + 110}" y="18" font-weight="bold">{title}</text>',
                f'<path d="M{220 * n + 15} 30V160h190" fill="none" stroke="gray"/>',
                f'<text x="{220 * n + 110}" y="192">{x_title}</text>',
                '<polyline points="%s" fill="none" stroke="steelblue" stroke-width="2"/>' % " ".join("%d,%d" % xy for xy in points.values())]
        out += [f'<text x="{x}" y="{y - 6}">{values[at]:.2g}</text><text x="{x}" y="175">{x_label(at)}</text>' for at, (x, y) in points.items()]
    with open(path, "w") as f:
        f.write("\n".join(out + ["</svg>\n"]))
