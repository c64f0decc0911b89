package web

import (
	"encoding/json/v2"
	"net/http"
	"time"

	"github.com/sluicemq/sluice/internal/apps/workqueue"
	"github.com/sluicemq/sluice/internal/rocketmq/popclient"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/sidecar/ingest"
)

// maxHandlesBody limits the body of a request with handles, in bytes.
const maxHandlesBody = 16 << 10

// An ackResult is the response that one handle would have got in a request of its own.
type ackResult struct {
	Status int    `json:"status"`
	Error  string `json:"error,omitempty"`
	Code   int32  `json:"code,omitempty"`
}

// acknowledgeAll responds with a result for each handle in the body. It sets Retry-After if one has failed for a transient cause.
func (d *Door) acknowledgeAll(w http.ResponseWriter, r *http.Request, _ ingest.Client, queue *workqueue.Queue) error {
	r = detach(r)
	handles, err := d.readHandles(w, r)
	if err != nil {
		return err
	}
	results := make([]ackResult, len(handles))
	var pause time.Duration
	for i, err := range queue.AcknowledgeAll(r.Context(), handles) {
		if err == nil {
			results[i].Status = http.StatusNoContent
			continue
		}
		status, wait := statusOfError(err)
		e := protocol.AsError(err)
		results[i] = ackResult{Status: status, Error: e.Remark, Code: int32(e.Code)}
		pause = max(pause, wait)
	}
	setRetryAfter(w, pause)
	answer(w, http.StatusOK, map[string][]ackResult{"results": results})
	return nil
}

func (d *Door) readHandles(w http.ResponseWriter, r *http.Request) ([]string, error) {
	if q := queryOf(r); q.err != nil {
		return nil, q.err
	}
	b := newBody(d.o.Budget)
	defer b.release()
	if err := b.receive(w, r, maxHandlesBody, maxHandlesBody); err != nil {
		return nil, err
	}
	var request struct {
		Handles []string `json:"handles"`
	}
	err := json.Unmarshal(b.text, &request, json.RejectUnknownMembers(true))
	if err != nil || request.Handles == nil {
		return nil, invalid(`want the body {"handles": ["HANDLE", ...]}, or one handle in the path, as in /ack/HANDLE`)
	}
	if len(request.Handles) > popclient.MaxBatch {
		return nil, invalid("the request has %d handles; send at most %d at once", len(request.Handles), popclient.MaxBatch)
	}
	return request.Handles, nil
}
