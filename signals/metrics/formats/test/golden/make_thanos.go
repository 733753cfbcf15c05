// Writes the folder thanos: a raw block of twelve hours, and what Thanos' downsampler makes of it.
// Run it in the source tree of Thanos 0.42.5: go run make_thanos.go DIR
package main

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"

	"github.com/go-kit/log"
	"github.com/prometheus/prometheus/model/histogram"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/tsdb"
	"github.com/thanos-io/thanos/pkg/block/metadata"
	"github.com/thanos-io/thanos/pkg/compact/downsample"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func main() {
	dir, ctx, logger := os.Args[1], context.Background(), log.NewNopLogger()
	writer := must(tsdb.NewBlockWriter(slog.Default(), dir, 48*3600000))
	for minute := int64(0); minute < 720; minute++ {
		app, ms := writer.Appender(ctx), 1700006400000+60000*minute
		n := minute%502 + 1 // The counters are reset inside a window.
		h := &histogram.Histogram{Count: uint64(3 * n), Sum: float64(4 * n),
			PositiveSpans: []histogram.Span{{Length: 2}}, PositiveBuckets: []int64{n, n}}
		must(app.Append(0, labels.FromStrings("__name__", "temperature"), ms, float64(minute%7)))
		must(app.Append(0, labels.FromStrings("__name__", "requests_total"), ms, float64(n)))
		must(app.AppendHistogram(0, labels.FromStrings("__name__", "latency"), ms, h, nil))
		must(0, app.Commit())
	}
	path := filepath.Join(dir, must(writer.Flush(ctx)).String())
	thanos := metadata.Thanos{Labels: map[string]string{"cluster": "eu"}, Source: metadata.SidecarSource}
	must(metadata.InjectThanos(logger, path, thanos, nil))
	for _, resolution := range []int64{downsample.ResLevel1, downsample.ResLevel2} {
		block := must(tsdb.OpenBlock(slog.Default(), path, downsample.NewPool(), nil))
		id := must(downsample.Downsample(ctx, logger, must(metadata.ReadFromDir(path)), block, dir, resolution))
		path = filepath.Join(dir, id.String())
	}
}
