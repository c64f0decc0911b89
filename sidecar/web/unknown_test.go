package web

import (
	"encoding/json"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestUnknownRequestGetsTheRightForm(t *testing.T) {
	d, engine := recordingDoor(t, Options{})
	for line, want := range map[string]struct {
		status      int
		allow, text string
	}{
		"GET /":                                 {404, "", basicForms},
		"POST /v1/topics/sensors/temp/messages": {404, "", "name has no slash"},
		"GET /v1/topics/sensors/temp/events":    {404, "", "name has no slash"},
		"POST /v1/topics/t":                     {404, "", basicForms},
		"POST /v1/topics/t/messages/":           {404, "", "remove the slash"},
		"POST /api/v1/write/SECRET":             {404, "", "put /v1/topics/TOPIC/relay before"},
		"GET /v1/topics/t/groups/g/events":      {404, "", "events?group=GROUP"},
		"GET /v1/topics/t/messages":             {405, "POST, OPTIONS", basicForms},
		"OPTIONS /v1/topics/t/messages":         {405, "POST", basicForms},
		"POST /v1/topics/t/events":              {405, "GET, HEAD", basicForms},
		"GET /v1/topics/t/relay/query":          {405, "POST, PUT", "cannot respond to a query"},
	} {
		method, path, _ := strings.Cut(line, " ")
		w := httptest.NewRecorder()
		d.serve(w, httptest.NewRequest(method, path, strings.NewReader("x")))
		var body struct {
			Error string
			Code  int
		}
		err := json.Unmarshal(w.Body.Bytes(), &body)
		if err != nil || body.Code == 0 || !strings.Contains(body.Error, want.text) || strings.Contains(body.Error, "SECRET") {
			t.Errorf("%s: %s, want an error with %q", line, w.Body, want.text)
		}
		if w.Code != want.status || w.Header().Get("Allow") != want.allow || len(engine.Stored()) > 0 {
			t.Errorf("%s: %d %v, %d stored", line, w.Code, w.Header(), len(engine.Stored()))
		}
	}
}
