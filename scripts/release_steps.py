"""The inputs, parts and goals of the steps of the release check. release_record.py explains them.

scripts/test.sh has the list of steps. A step without a row here has one part, and all files are its inputs. Choose the
parts and amounts so that a run takes less than 30 minutes on two cores. A new goal or amount voids no run."""
from release_record import Search, Step

# Other files in docs/ are inputs of everything, because the program embeds some, and tests load others.
DOCUMENTS = ("*.md", "docs/images/*")
# The program embeds the code of the web pages, but only serves it as bytes. A step that runs it in a browser or in
# Node.js, or looks at the scripts, has it in `reads`. The HTML files are not among it, because a unit test reads one.
WEB_PAGES = ("web/src/*.ts", "web/src/*.tsx", "web/src/*.css", "web/test/*")
# The step `documents` runs the tests that read the others of these, so no other step need run again for them.
NOT_PROGRAM = (*WEB_PAGES, *DOCUMENTS, "scripts/release*.py", "tests/scripts/test_release.py", ".github/*")
# Tests in C use none of these either.
NOT_C = (*NOT_PROGRAM, "tests/*.py", "bench/*.py", "tests/golden/*", "tests/programs/*", "helm/*", "compose/*")
# A mend of one test should not void the hours of another. These are built into programs of their own.
UNIT_TESTS = ("*/test/test_*.c", "*/fuzz/*")
# Only `unit` and `sim` run it, and builds with sanitizers or for arm64 do not have it.
SIMULATOR = "tests/sim/cluster/*"
# Nothing in one of these folders uses the other. A step that runs only a few of their tests has those in `reads`.
API_TESTS = "tests/api/*"
MODEL = "tests/support/model/*"  # Only tests/cluster/test_model.py imports it.
CLUSTER_TESTS = ("tests/cluster/*", MODEL)
# Of the other tests, only that of arm64 imports these, and none of them runs with a sanitizer.
CONFORMANCE = "tests/conformance/*"
# No test of a deployment runs those, or a benchmark.
NOT_DEPLOYED = (*NOT_PROGRAM, *UNIT_TESTS, SIMULATOR, API_TESTS, *CLUSTER_TESTS, CONFORMANCE, "bench/scenarios/*")
# The system tests of ctest run nothing of these folders. `test_layout` and `test_release` read them, but `sources` runs
# both after any change.
NOT_CTEST = (*NOT_PROGRAM, SIMULATOR, "tests/deploy/*", "tests/kernel/*", "tests/kubernetes/*")
# Steps that run only system tests.
NOT_SYSTEM = (*NOT_CTEST, *UNIT_TESTS)
# What a program in one of these folders needs of them is in `reads`.
SYSTEM_TESTS = tuple(f"tests/{folder}/*" for folder in ("deploy", "golden", "kernel", "kubernetes", "scripts"))


def cluster_tests(*names):
    return tuple(f"tests/cluster/test_{name}.py" for name in names)


def deployment(*modules):
    """Returns a step that runs only `tidemark` and these modules of tests/deploy."""
    ignores = (*NOT_DEPLOYED, *SYSTEM_TESTS, "tests/sim/*", "helm/*", "compose/*")
    return Step(ignores, reads=tuple(f"tests/deploy/{module}.py" for module in modules))


def folder(name, *documents, search=None):
    """Returns a step that runs no system test outside of tests/NAME."""
    others = (pattern for pattern in SYSTEM_TESTS if pattern != f"tests/{name}/*")
    return Step((*NOT_DEPLOYED, *others, "tests/sim/*"), reads=documents, search=search)


# The search for 0.4.0 has run at least `unrecorded` seeds beside those that the record counts.
SEEDS = Search("seeds", "SIM_SEEDS", amount=2000, goal=20_000, limit=60_000, unrecorded=46_500)
FUZZING = Search("seconds of each target", "FUZZ_SECONDS", amount=60, goal=120)

STEPS = {
    "documents": Step(parts=3),
    "unit": Step(NOT_C, parts=2),
    "system": Step(NOT_SYSTEM, parts=6, reads=WEB_PAGES),
    "extended": Step(NOT_SYSTEM, parts=4, reads=WEB_PAGES),
    "upgrade": Step(NOT_DEPLOYED),
    "sim": Step((*NOT_C, *UNIT_TESTS), search=SEEDS),
    "asan_unit": Step((*NOT_C, SIMULATOR), parts=2),
    "asan": Step((*NOT_CTEST, *CLUSTER_TESTS, CONFORMANCE), parts=3),
    "tooling": Step(
        (*NOT_SYSTEM, *CLUSTER_TESTS, CONFORMANCE),
        parts=3,
        reads=(*cluster_tests("examples", "operators_day", "tutorials"), *WEB_PAGES),
    ),
    "asan_api": Step(
        (*NOT_SYSTEM, *CLUSTER_TESTS, CONFORMANCE),
        parts=4,
        reads=(*cluster_tests("attach", "model"), MODEL, *WEB_PAGES),
    ),
    "clients": Step((*NOT_SYSTEM, *CLUSTER_TESTS), parts=2),
    "tsan": Step(
        (*NOT_CTEST, API_TESTS, *CLUSTER_TESTS, CONFORMANCE), parts=2, reads=cluster_tests("ruler", "split_blocks")
    ),
    "tidy": Step((*NOT_C, SIMULATOR, *UNIT_TESTS), parts=4, reads=("tidemark/config/*",)),
    "fuzz": Step((*NOT_C, SIMULATOR, *UNIT_TESTS), parts=4, reads=("*/fuzz/*",), search=FUZZING),
    "coverage": Step(NOT_CTEST, parts=3, reads=WEB_PAGES),
    "day": Step(NOT_DEPLOYED, reads=cluster_tests("operators_day")),
    "systemd": Step(NOT_DEPLOYED, reads=("docs/how-to/installation.md", *cluster_tests("examples"))),
    "containers": Step(
        NOT_DEPLOYED, reads=("docs/how-to/installation.md", "compose/README.md", *cluster_tests("examples"))
    ),
    "kubernetes": folder(
        "kubernetes", "docs/how-to/kubernetes-operations.md", "docs/tutorials/kube-prometheus-stack.md"
    ),
    "operator": folder("kubernetes", "docs/how-to/operator.md"),
    "soak": folder("kubernetes", search=Search("seconds", "SOAK_SECONDS", amount=1200, goal=3600)),
    "power_cuts": folder("kernel", search=Search("rounds", "POWER_ROUNDS", amount=3, goal=9)),
    # Each part is one case.
    "cgroup2": Step(NOT_DEPLOYED, parts=6, reads=cluster_tests("lowered_memory", "memory_budget")),
    "arm64": Step((*NOT_PROGRAM, SIMULATOR, API_TESTS, *CLUSTER_TESTS), parts=3),
    "seaweedfs": Step(NOT_DEPLOYED, reads=(API_TESTS, *cluster_tests("attach", "trace_storage"))),
    "clouds": Step(NOT_DEPLOYED),
    "migration": deployment("migration"),
    "pairs": deployment("pairs"),
    "floods": deployment("floods", "rollouts"),
    "acceptance": deployment("acceptance", "floods", "pairs"),  # It takes two hours, and cannot be divided.
    "discovery": deployment("discovery"),
    "fleet": Step(NOT_DEPLOYED, reads=("docs/how-to/single-sign-on.md", "docs/how-to/opentelemetry.md", *WEB_PAGES)),
    "sources": Step(NOT_PROGRAM, parts=3, reads=WEB_PAGES),  # Debian 12, Debian 13 and the Dockerfile.
    "mixins": Step(NOT_DEPLOYED, reads=WEB_PAGES),
    "kube_prometheus": Step(NOT_DEPLOYED, reads=("docs/tutorials/kube-prometheus-stack.md",)),
}
