package admin

import (
	"strings"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"

	"github.com/rlserver/rlserver/report/display"
)

// label names a metric label and describes its bounded set of values, in words that follow "NAME is". A label must
// never contain a rate limit key. In a metric's last label, further lines of values become a list on the page.
type label struct{ name, values string }

// selfEvident stands for the values of a label whose name says what they are. The page does not explain such a label.
const selfEvident = "self-evident"

// metric is the definition of a metric, with its values at one time. It is a histogram if it has times, a counter
// if its name ends in _total, and otherwise a gauge.
type metric struct {
	name, help string
	labels     []label
	series     []series
	times      *Histogram
}

type series struct {
	value  float64
	labels []string // the values of the metric's labels
}

type number interface {
	int | int64 | uint64 | float64
}

// metricTable lists metrics in the order of their page.
type metricTable []*metric

// family appends a metric that has no series yet, and returns it.
func (t *metricTable) family(name, help string, labels ...label) *metric {
	m := &metric{name: name, help: help, labels: labels}
	*t = append(*t, m)
	return m
}

// single appends a metric with one value and no labels.
func (t *metricTable) single[N number](name string, value N, help string) {
	t.family(name, help).add(value)
}

func (t *metricTable) histogram(name string, times *Histogram, help string) {
	t.family(name, help).times = times
}

// add adds a series. labels are the values of m's labels, and may have any bytes.
func (m *metric) add[N number](value N, labels ...string) {
	for i := range labels {
		labels[i] = display.Readable(labels[i]) // label values must be valid UTF-8
	}
	m.series = append(m.series, series{float64(value), labels})
}

// addCounts adds a series for each count, labeled with its name.
func (m *metric) addCounts(counts []Count) {
	for _, c := range counts {
		m.add(c.N, c.Name)
	}
}

// addOutcomes splits decisions into an "allowed" and a "denied" series.
func (m *metric) addOutcomes(all, denied uint64) {
	m.add(all-min(all, denied), "allowed") // the two counters are read separately, so denied can exceed all
	m.add(denied, "denied")
}

func (m *metric) labelNames() (names []string) {
	for _, l := range m.labels {
		names = append(names, l.name)
	}
	return names
}

// collector exports the metrics to Prometheus. It reads the node's statistics once per scrape.
type collector struct {
	descs []*prometheus.Desc // in the order of metrics
	read  func() reading
}

// newRegistry returns a private Prometheus registry with rlserver's metrics and the standard Go and
// process metrics.
func newRegistry(read func() reading) *prometheus.Registry {
	c := &collector{read: read}
	for _, m := range metrics(&reading{}) {
		c.descs = append(c.descs, prometheus.NewDesc(m.name, m.help, m.labelNames(), nil))
	}
	registry := prometheus.NewPedanticRegistry()
	registry.MustRegister(c) // fails only for a mistake in the table of metrics
	registry.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	return registry
}

// Describe implements prometheus.Collector.
func (c *collector) Describe(out chan<- *prometheus.Desc) {
	for _, desc := range c.descs {
		out <- desc
	}
}

// Collect implements prometheus.Collector.
func (c *collector) Collect(out chan<- prometheus.Metric) {
	for i, m := range metrics(new(c.read())) {
		desc, kind := c.descs[i], prometheus.GaugeValue
		if strings.HasSuffix(m.name, "_total") {
			kind = prometheus.CounterValue
		}
		if h := m.times; h != nil {
			out <- prometheus.MustNewConstHistogram(desc, h.count(), h.seconds(), h.cumulative())
		}
		for _, s := range m.series {
			sample, err := prometheus.NewConstMetric(desc, kind, s.value, s.labels...)
			if err != nil {
				sample = prometheus.NewInvalidMetric(desc, err)
			}
			out <- sample
		}
	}
}
