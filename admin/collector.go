package admin

import (
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"

	"github.com/rlserver/rlserver/report/display"
)

// collector exports the metrics table to Prometheus. It reads the node's statistics once per
// scrape.
type collector struct {
	table []metric
	descs []*prometheus.Desc
	read  func() reading
}

// newRegistry returns a private Prometheus registry with rlserver's metrics and the standard Go and
// process metrics.
func newRegistry(read func() reading) *prometheus.Registry {
	c := &collector{table: metrics(), read: read}
	for i := range c.table {
		m := &c.table[i]
		names := make([]string, len(m.labels))
		for i, l := range m.labels {
			names[i] = l.name
		}
		c.descs = append(c.descs, prometheus.NewDesc(m.name, m.help, names, nil))
	}
	registry := prometheus.NewPedanticRegistry()
	registry.MustRegister(c) // fails only for a mistake in the table of metrics
	registry.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	return registry
}

// Describe implements prometheus.Collector. It sends the descriptors of the collector's metrics to
// out.
func (c *collector) Describe(out chan<- *prometheus.Desc) {
	for _, desc := range c.descs {
		out <- desc
	}
}

// Collect implements prometheus.Collector. It reads the node's statistics once and sends them to
// out as metrics.
func (c *collector) Collect(out chan<- prometheus.Metric) {
	r := c.read()
	for i := range c.table {
		m, desc := &c.table[i], c.descs[i]
		if m.kind == histogram {
			h := m.times(&r)
			out <- prometheus.MustNewConstHistogram(desc, h.count(), h.seconds(), h.cumulative())
			continue
		}
		m.read(&r, func(value float64, labels ...string) {
			for i := range labels {
				labels[i] = display.Readable(labels[i]) // label values must be valid UTF-8
			}
			sample, err := prometheus.NewConstMetric(desc, m.kind.valueType(), value, labels...)
			if err != nil {
				sample = prometheus.NewInvalidMetric(desc, err)
			}
			out <- sample
		})
	}
}

func (k kind) valueType() prometheus.ValueType {
	if k == counter {
		return prometheus.CounterValue
	}
	return prometheus.GaugeValue
}
