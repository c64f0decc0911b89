package httpapi

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
)

// remoteWrite2 is Prometheus's remote write 2.0. Its receivers count in headers what they have written. A receiver
// of 1.0 sends no counts, and responds with 400, or with 2xx because it reads the request as an empty one.
var remoteWrite2 = &API{
	Ordered: true,
	recognizes: func(r *Request) bool {
		return strings.Contains(contentType(r.Header), "io.prometheus.write.v2.request")
	},
	acknowledge: acknowledgeWritten,
	memory:      snappyMemory,
	confirm:     confirmWritten,
	explain:     explainWritten,
	seriesField: series2Field,
	part: func(r *Request, body []byte, _ int) *Part {
		if mergeSymbols([][]byte{body}) == nil {
			return nil
		}
		const histogramField = 3
		return &Part{Series: []string{r.URL.Path}, Span: newestSample(body, series2Field, histogramField), records: body, assemble: mergeSymbols}
	},
}

const (
	samplesWritten    = "X-Prometheus-Remote-Write-Samples-Written"
	histogramsWritten = "X-Prometheus-Remote-Write-Histograms-Written"
	exemplarsWritten  = "X-Prometheus-Remote-Write-Exemplars-Written"
)

func hasCounts(h http.Header) bool {
	return h.Get(samplesWritten) != "" || h.Get(histogramsWritten) != "" || h.Get(exemplarsWritten) != ""
}

// confirmWritten requires all samples and histograms. It ignores exemplars, whose storage is optional.
func confirmWritten(r *Request, resp *Response) Report {
	if !hasCounts(resp.Header) {
		return unconfirmed("without " + samplesWritten + ", so it may not support remote write 2.0")
	}
	return compareCounts(r, resp.Header)
}

// explainWritten takes the counts of a 400 as those of a success. Prometheus stores what it can before it responds so.
func explainWritten(r *Request, f *Failure) (report Report) {
	if !hasCounts(f.Header) {
		return report
	}
	if f.Status == http.StatusBadRequest {
		report = compareCounts(r, f.Header)
	}
	report.Invalid = explainSamples(r, f).Invalid
	return report
}

// compareCounts leaves a request of which nothing is written Unconfirmed, since the server may refuse all.
func compareCounts(r *Request, h http.Header) Report {
	var written uint64
	for _, name := range [...]string{samplesWritten, histogramsWritten} {
		count, _ := strconv.ParseUint(h.Get(name), 10, 32) // a missing header means 0
		written += count
	}
	sent := countSamples(r.PlainBody())
	if written >= sent {
		return Report{Outcome: Confirmed}
	}
	report := unconfirmed(fmt.Sprintf("has written only %d of %d samples", written, sent))
	if written > 0 {
		report.Outcome = PartlyRejected
	}
	return report
}

// countSamples counts the samples and histograms of a request. One that cannot be read is taken to have at least one.
func countSamples(body []byte) uint64 {
	c, wellFormed := countSeries(body)
	n := c.samples + c.histograms
	if body == nil || !wellFormed {
		return max(n, 1)
	}
	return n
}

// seriesCounts are the totals of a request's series.
type seriesCounts struct{ samples, histograms, exemplars uint64 }

func countSeries(body []byte) (c seriesCounts, wellFormed bool) {
	const sampleField, histogramField, exemplarField = 2, 3, 4
	wellFormed = eachField(body, func(series field) {
		if series.number != series2Field {
			return
		}
		eachField(series.bytes, func(f field) {
			switch f.number {
			case sampleField:
				c.samples++
			case histogramField:
				c.histograms++
			case exemplarField:
				c.exemplars++
			}
		})
	})
	return c, wellFormed
}

// acknowledgeWritten counts what it can read. The sender reports the rest as failed.
func acknowledgeWritten(r *Request) Acknowledgement {
	whole := Request{Header: r.Header, Body: make([]byte, max(r.Size, len(r.Body)))}
	_, _ = io.ReadFull(r.open(), whole.Body) // it is in memory
	c, _ := countSeries(whole.PlainBody())
	return Acknowledgement{Status: http.StatusNoContent, Header: http.Header{
		samplesWritten:    {strconv.FormatUint(c.samples, 10)},
		histogramsWritten: {strconv.FormatUint(c.histograms, 10)},
		exemplarsWritten:  {strconv.FormatUint(c.exemplars, 10)},
	}}
}

// snappyMemory returns the bytes of a body and of its decoded form, whose size it begins with.
func snappyMemory(r *Request) int {
	decoded, _ := binary.ReadUvarint(bufio.NewReaderSize(r.open(), binary.MaxVarintLen64)) // decoding fails too
	return r.Size + int(min(decoded, maxPlainBody))
}
