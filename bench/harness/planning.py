"""Asks `tidemark capacity`, and fits its costs to measurements."""
import functools
import itertools
import json
import tempfile

from harness import PROGRAM, output_of


def plan_of(*arguments):
    return json.loads(output_of(PROGRAM, "capacity", "--json", *arguments))


@functools.cache
def built_in_costs(*arguments):
    return plan_of("--series=1", "--queries=0", *arguments)["costs"]


def plan_with(costs, *arguments):
    """Returns the plan for costs by name, whether it is for one process or for a cluster."""
    rows = {name: {"alone": value, "cluster": value, "spread": 1, "from": "assumed"} for name, value in costs.items()}
    with tempfile.NamedTemporaryFile("w") as file:
        print(json.dumps({"format": 1, "machine": "", "date": "", "costs": rows}), file=file, flush=True)
        return plan_of(*arguments, "--costs", file.name)


def least_squares(rows, targets):
    """Returns the x >= 0 that minimises |rows * x - targets|, by coordinate descent."""
    columns = list(zip(*rows))
    products = [[sum(a * b for a, b in zip(column, other)) for other in (*columns, targets)] for column in columns]
    x = [0.0] * len(columns)
    for _, (i, row) in itertools.product(range(5000), enumerate(products)):
        if row[i] > 0:
            x[i] = max(0, x[i] + (row[-1] - sum(a * value for a, value in zip(row, x))) / row[i])
    return x


def fit_costs(observations, names, costs):
    """Changes the costs with these names so that the relative errors are least. An observation is a function that
    predicts a figure from costs, and the measured figure. The model is only in the program, so the weight of each cost
    is found by changing that cost a little."""
    rows, targets = [], []
    for predict, value in observations:
        base = predict(costs)
        steps = {name: costs[name] / 1000 or 1e-9 for name in names}
        weights = [(predict({**costs, name: costs[name] + step}) - base) / step for name, step in steps.items()]
        rows.append([weight / value for weight in weights])
        targets.append(1 - (base - sum(weight * costs[name] for weight, name in zip(weights, names))) / value)
    costs.update((name, float(f"{value:.3g}")) for name, value in zip(names, least_squares(rows, targets)))
