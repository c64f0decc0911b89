package deadletters

import (
	"context"
	"errors"
	"net/http"
	"strconv"

	"github.com/sluicemq/sluice/internal/control"
)

// Mount adds the calls of 'sluice dlq'. Those with POST take a Selection and answer with letters.
func (s *Store) Mount(mux *http.ServeMux) {
	for verb, do := range map[string]func(context.Context, Selection) ([]Letter, error){
		"list":   func(_ context.Context, c Selection) ([]Letter, error) { return s.List(c) },
		"replay": func(_ context.Context, c Selection) ([]Letter, error) { return s.Replay(c) },
		"drop":   s.Drop,
	} {
		mux.Handle("POST /v1/dlq/"+verb, control.Handle(func(r *http.Request) (any, error) {
			var c *Selection
			if err := control.Read(r, &c); err != nil {
				return nil, err
			}
			if c == nil { // a forgotten body must not drop everything
				return nil, control.Errorf(http.StatusBadRequest, "the request has no selection; {} chooses all letters")
			}
			return coded(do(r.Context(), *c))
		}))
	}
	mux.Handle("GET /v1/dlq/{id}", control.Handle(func(r *http.Request) (any, error) {
		id, err := strconv.ParseInt(r.PathValue("id"), 10, 64)
		if err != nil {
			return nil, control.Errorf(http.StatusBadRequest, "%q is not the number of a dead letter", r.PathValue("id"))
		}
		return coded(s.Show(id))
	}))
}

func coded(answer any, err error) (any, error) {
	if errors.Is(err, ErrNotFound) {
		return nil, control.Errorf(http.StatusNotFound, "%v", err)
	}
	return answer, err
}
