"""The source of the Prometheus Operator, at the version that tests/programs/operator pins."""
import json
import os
import shutil
import subprocess

import programs

MODULE = "github.com/prometheus-operator/prometheus-operator"
# It takes the place of the function that makes a configuration, and records the arguments and the result.
RECORDER = """package prometheus

import (
	"encoding/json"
	"os"

	v1 "MODULE/pkg/apis/monitoring/v1"
	"MODULE/pkg/apis/monitoring/v1alpha1"
	"MODULE/pkg/assets"
	"sigs.k8s.io/yaml"
)

func (cg *ConfigGenerator) GenerateServerConfiguration(p *v1.Prometheus, s map[string]*v1.ServiceMonitor,
	m map[string]*v1.PodMonitor, b map[string]*v1.Probe, c map[string]*v1alpha1.ScrapeConfig,
	store *assets.StoreBuilder, x, y, z []byte, rules []string) ([]byte, error) {
	input, _ := json.Marshal(map[string]any{"prometheus": cg.prom, "version": cg.version.String(),
		"slices": cg.endpointSliceSupported, "assets": store.Recorded(),
		"ServiceMonitor": s, "PodMonitor": m, "Probe": b, "ScrapeConfig": c})
	output, err := cg.unrecorded(p, s, m, b, c, store, x, y, z, rules)
	config, _ := yaml.YAMLToJSON(output)
	line, _ := json.Marshal(map[string]any{"input": json.RawMessage(input), "output": json.RawMessage(config)})
	file, _ := os.OpenFile(os.Getenv("RECORDING"), os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o644)
	file.Write(append(line, 10))
	file.Close()
	return output, err
}
""".replace(
    "MODULE", MODULE
)
STORE = """package assets

import corev1 "k8s.io/api/core/v1"

func (s *StoreBuilder) Recorded() map[string][]any {
	all := map[string][]any{}
	if s == nil || s.objStore == nil {
		return all
	}
	for _, object := range s.objStore.List() {
		kind := "ConfigMap"
		if _, isSecret := object.(*corev1.Secret); isSecret {
			kind = "Secret"
		}
		all[kind] = append(all[kind], object)
	}
	return all
}
"""


def folder(part=""):
    return programs.go_module("operator", MODULE + part)


def recorded_tests():
    """Runs the Operator's tests of its configurations, once. Returns each call of its generator as {"input", "output"}."""

    def record(path):
        copy = path.with_suffix(".source")
        shutil.rmtree(copy, ignore_errors=True)
        for part in ("", "/pkg/apis/monitoring", "/pkg/client"):  # Its go.mod expects the other two modules there.
            shutil.copytree(folder(part), str(copy) + part, dirs_exist_ok=True)
            subprocess.run(["chmod", "-R", "u+w", copy], check=True)
        generator, name = copy / "pkg/prometheus/promcfg.go", "func (cg *ConfigGenerator) %s("
        generator.write_text(generator.read_text().replace(name % "GenerateServerConfiguration", name % "unrecorded"))
        (copy / "pkg/prometheus/recorder.go").write_text(RECORDER)
        (copy / "pkg/assets/recorder.go").write_text(STORE)
        path.unlink(missing_ok=True)
        # The skipped test makes one configuration thousands of times, and has no golden file.
        options = ["-vet=off", "-count=1", "-gcflags=all=-N -l -dwarf=false", "-skip=^TestConfigGeneration$"]
        subprocess.run(
            [programs.go_command(), "test", *options, "./pkg/prometheus"],
            cwd=copy,
            env={**os.environ, "CGO_ENABLED": "0", "GOTOOLCHAIN": "auto", "RECORDING": str(path)},
            check=True,
        )
        shutil.rmtree(copy)

    inputs = [*(programs.SOURCES / "operator").iterdir(), programs.ROOT / "tests/kubernetes/operator_source.py"]
    with open(programs.installed("operator-tests", inputs, record), encoding="utf-8") as lines:
        return [json.loads(line) for line in lines]
