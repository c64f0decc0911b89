package httpapi

import (
	"slices"

	"google.golang.org/protobuf/encoding/protowire"
)

// A Lookup finds out whether a receiver of remote write has stored a request whose response is lost. Unless Prometheus
// has a window for late samples, it takes no repeat except that of a series's newest sample. So the request is stored if the
// receiver refuses the earlier samples of one of its series and takes the last. The fields are bodies with one sample each.
type Lookup struct {
	// Refused has the first sample, which overtakes nothing if it is taken, and the last but one.
	Refused [2][]byte
	Taken   []byte
}

// Lookup returns nil unless the request is of remote write, and has a series with at least three samples.
func (a *API) Lookup(r *Request) *Lookup {
	if a.seriesField == 0 {
		return nil
	}
	body := r.PlainBody()
	labels, samples := longestSeries(body, a.seriesField)
	if len(samples) < 3 {
		return nil
	}
	var symbols []byte
	eachField(body, func(f field) {
		if f.number == symbolsField {
			symbols = append(symbols, f.raw...)
		}
	})
	with := func(i int) []byte {
		return Encode(r.encoding(), appendField(slices.Clip(symbols), a.seriesField, slices.Concat(labels, samples[i])))
	}
	return &Lookup{Refused: [...][]byte{with(0), with(len(samples) - 2)}, Taken: with(len(samples) - 1)}
}

// longestSeries returns the encoded fields of the series with the most samples. Both versions number them alike.
func longestSeries(body []byte, seriesField protowire.Number) (labels []byte, samples [][]byte) {
	const labelsField, sampleField = 1, 2
	all := map[string][][]byte{}
	eachField(body, func(series field) {
		if series.number != seriesField {
			return
		}
		var name []byte
		var own [][]byte
		eachField(series.bytes, func(f field) {
			switch f.number {
			case labelsField:
				name = append(name, f.raw...)
			case sampleField:
				own = append(own, f.raw)
			}
		})
		own = append(all[string(name)], own...)
		all[string(name)] = own
		if len(own) > len(samples) {
			labels, samples = name, own
		}
	})
	return labels, samples
}
