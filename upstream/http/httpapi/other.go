package httpapi

import (
	"bytes"
	"io"
	"regexp"
)

// Other is the API of any other server. A 2xx confirms a request, unless its body reports a failure in the form of
// a known API, which a proxy may offer at any path.
var Other = &API{acknowledge: acknowledgeOther, confirm: confirmOther}

// noContentPath matches the paths at which time series databases, such as VictoriaMetrics, respond with 204.
var noContentPath = regexp.MustCompile(`/(write|write_lp|push|import)(/|$)`)

func acknowledgeOther(r *Request) Acknowledgement {
	if documentPath.MatchString(r.URL.Path) {
		return asElasticsearch("{}\n")
	}
	if noContentPath.MatchString(r.URL.Path) {
		return acknowledgeWithoutContent(r)
	}
	return acknowledgeOTLP(r)
}

func confirmOther(r *Request, resp *Response) Report {
	if isProtobuf(resp.Header) {
		body, _ := io.ReadAll(resp.Body) // the status stands
		partial := readPartialSuccess(body)
		if len(partial.message) == 0 && !otlpPath.MatchString(r.URL.Path) { // any message may have a number in that place
			return Report{Outcome: Confirmed}
		}
		return partial.report()
	}
	s := readSummary(resp.Body, resp.Progress)
	if !s.hasErrors() && !s.incomplete && s.results.failed == 0 {
		return s.report()
	}
	body := r.PlainBody()
	if actions := SplitActions(body); actions != nil {
		return matchResults(actions, s)
	}
	if len(s.results.items) == 0 && bytes.Contains(body, []byte(`"errors"`)) { // the server echoes the request
		s.errors = nil
	}
	return s.report()
}
