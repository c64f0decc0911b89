package httpapi

import (
	"fmt"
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
	acknowledge: acknowledgeWithoutContent,
	confirm:     confirmWritten,
	invalid:     func(status int, h http.Header) bool { return hasInvalidSamples(status, h) && hasCounts(h) },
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
	var written uint64
	for _, name := range [...]string{samplesWritten, histogramsWritten} {
		count, _ := strconv.ParseUint(resp.Header.Get(name), 10, 32) // a missing header means 0
		written += count
	}
	sent := countSamples(r.PlainBody())
	if written < sent {
		return unconfirmed(fmt.Sprintf("has written only %d of %d samples", written, sent))
	}
	return Report{Outcome: Confirmed}
}

// countSamples counts the samples and histograms of a request. One that cannot be read is taken to have at least one.
func countSamples(body []byte) (n uint64) {
	const seriesField, sampleField, histogramField = 5, 2, 3
	wellFormed := eachField(body, func(series field) {
		if series.number != seriesField {
			return
		}
		eachField(series.bytes, func(f field) {
			if f.number == sampleField || f.number == histogramField {
				n++
			}
		})
	})
	if body == nil || !wellFormed {
		return max(n, 1)
	}
	return n
}
