package httpapi

import "regexp"

// splunk is Splunk's HTTP Event Collector.
var splunk = &API{
	recognizes:  func(r *Request) bool { return splunkPath.MatchString(r.URL.Path) },
	acknowledge: func(*Request) Acknowledgement { return successInJSON(`{"text":"Success","code":0}`) },
	confirm:     confirmOther,
}

var (
	splunkPath       = regexp.MustCompile(`/services/collector(/(event|raw)(/1\.0)?)?/?$`)
	splunkHealthPath = regexp.MustCompile(`^/services/collector/health(/1\.0)?$`)
)

func probeSplunk(path string) (Acknowledgement, bool) {
	return successInJSON(`{"text":"HEC is healthy","code":17}`), splunkHealthPath.MatchString(path)
}
