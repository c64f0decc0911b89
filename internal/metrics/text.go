package metrics

import (
	"bufio"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
)

const (
	contentType = "text/plain; version=0.0.4; charset=utf-8"
	namespace   = "sluice_"
)

var (
	helpEscaper  = strings.NewReplacer(`\`, `\\`, "\n", `\n`)
	labelEscaper = strings.NewReplacer(`\`, `\\`, "\n", `\n`, `"`, `\"`)
)

// families are the metrics of a scrape by name.
type families map[string]*family

type family struct {
	kind, help string
	metrics    []metric
}

type metric struct {
	labels  []label
	samples []sample
}

// A sample is one line. Those of histograms and summaries have a suffix after the name, or a label of their own.
type sample struct {
	suffix string
	label  label
	value  float64
}

type label struct{ name, value string }

// Write writes the series of collect. The calls for one scrape must not have a name in common.
func Write(w io.Writer, collect func(Series)) error { return writePrefixed(w, namespace, collect) }

func writePrefixed(w io.Writer, prefix string, collect func(Series)) error {
	all := families{}
	collect(Series{families: all, prefix: prefix})
	out := bufio.NewWriter(w)
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if err := all[name].write(out, name); err != nil {
			return err
		}
	}
	return out.Flush()
}

// write sorts the metrics by their labels. Of those with equal labels, which Prometheus rejects, it writes the first.
func (f *family) write(out *bufio.Writer, name string) error {
	if _, err := out.WriteString("# HELP " + name + " " + helpEscaper.Replace(f.help) + "\n# TYPE " + name + " " + f.kind + "\n"); err != nil {
		return err
	}
	slices.SortStableFunc(f.metrics, compareLabels)
	for _, m := range slices.CompactFunc(f.metrics, func(a, b metric) bool { return compareLabels(a, b) == 0 }) {
		for _, s := range m.samples {
			if _, err := out.Write(s.appendTo(out.AvailableBuffer(), name, m.labels)); err != nil {
				return err
			}
		}
	}
	return nil
}

func compareLabels(a, b metric) int {
	return slices.CompareFunc(a.labels, b.labels, func(a, b label) int { return strings.Compare(a.value, b.value) })
}

func (s sample) appendTo(line []byte, name string, labels []label) []byte {
	if s.label.name != "" {
		labels = append(slices.Clip(labels), s.label)
	}
	line = append(line, name+s.suffix...)
	separator := "{"
	for _, l := range labels {
		line, separator = append(line, separator+l.name+`="`+labelEscaper.Replace(l.value)+`"`...), ","
	}
	if len(labels) > 0 {
		line = append(line, '}')
	}
	return append(line, " "+formatFloat(s.value)+"\n"...)
}

func formatFloat(value float64) string { return strconv.FormatFloat(value, 'g', -1, 64) }
