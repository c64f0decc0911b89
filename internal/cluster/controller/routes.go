package controller

import (
	"net/http"

	"github.com/sluicemq/sluice/internal/control"
)

// The routes of the control API. Each responds with a Status.
const (
	// StatusRoute takes GET.
	StatusRoute = "/v1/controller"
	// InitRoute takes POST.
	InitRoute = "/v1/controller/init"
	// ReplaceRoute takes POST, with the parameter id and optionally address.
	ReplaceRoute = "/v1/controller/replace"
)

// Mount adds the routes of the control API.
func (c *Controller) Mount(mux *http.ServeMux) {
	handle := func(pattern string, act func(*http.Request) error) {
		mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
			if err := act(r); err != nil {
				control.Fail(w, control.Errorf(http.StatusConflict, "%v", err))
				return
			}
			control.Answer(w, c.Status())
		})
	}
	handle("GET "+StatusRoute, func(*http.Request) error { return nil })
	handle("POST "+InitRoute, func(r *http.Request) error { return c.Init(r.Context()) })
	handle("POST "+ReplaceRoute, func(r *http.Request) error {
		return c.Replace(r.Context(), r.URL.Query().Get("id"), r.URL.Query().Get("address"))
	})
}
