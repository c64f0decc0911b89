package console

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"math"
	"net/http"
	"slices"

	"github.com/sluicemq/sluice/internal/observe/console/source"
	"github.com/sluicemq/sluice/internal/text/redact"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/upstream/deadletters"
)

// maxSelectionBytes bounds the body of a replay or drop.
const maxSelectionBytes = 64 << 10

// hideUnreadable clears the message's id, keys and edge, and the server's words, of each letter whose topic the user may not read.
func (r *request) hideUnreadable(letters []deadletters.Letter) {
	for i := range letters {
		if l := &letters[i]; !r.may(protocol.ViewMessageByID, l.Topic, "") {
			l.MessageID, l.Key, l.Lookup.Key, l.Edge, l.Reason = "", "", "", "", redact.Reason(l.Reason)
		}
	}
}

func listDeadLetters(r *request, s *source.Routes) (any, error) {
	p, err := r.listParams()
	if err = cmp.Or(r.requireStatus(), err); err != nil {
		return nil, err
	}
	letters, err := s.Letters.List(deadletters.Selection{})
	r.hideUnreadable(letters)
	return pageOf(p, slices.DeleteFunc(letters, func(l deadletters.Letter) bool {
		return l.State == deadletters.Delayed || !p.matches(l.Topic, l.Upstream, l.Key, l.Lookup.Key, l.Edge, l.MessageID, l.Reason)
	})), err
}

// findDeadLetter returns the letter in the request's path, if the user may read it.
func findDeadLetter(r *request, s *source.Routes) (deadletters.Contents, error) {
	id, err := parseNumber("id", r.PathValue("id"), 0, math.MaxInt64)
	if err = cmp.Or(r.requireStatus(), err); err != nil {
		return deadletters.Contents{}, err
	}
	c, err := s.Letters.Show(id)
	if err == nil {
		err = r.requireMessages(c.Topic)
	}
	return c, err
}

func showDeadLetter(r *request, s *source.Routes) (any, error) {
	c, err := findDeadLetter(r, s)
	if err != nil {
		return nil, err
	}
	return DeadLetterDetail{Letter: c.Letter, Born: timeOf(c.BornAt.UnixMilli()), Content: contentOf(c.SysFlag, c.Body, c.Properties)}, nil
}

func downloadDeadLetter(r *request, s *source.Routes) (any, error) {
	c, err := findDeadLetter(r, s)
	if err != nil {
		return nil, err
	}
	return attachmentOf(fmt.Sprint("dead-letter-", c.ID), c.SysFlag, c.Body), nil
}

// A letterChange replays or drops the dead letters with the ids, or all if there are none. It returns their number.
type letterChange func(ctx context.Context, letters *deadletters.Store, ids []int64) (int, error)

// changeDeadLetters reads the body before it uses the sidecar, so that a slow client cannot delay a role change.
func (c *Console) changeDeadLetters(verb string, change letterChange) handler {
	return func(r *request) (any, error) {
		if err := r.requireAccount(); err != nil {
			return nil, err
		}
		if !r.may(protocol.UpdateBrokerConfig, "", "") {
			return nil, errorf(http.StatusForbidden, "user %s may not %s dead letters: that needs the action Update on the cluster", r.visitor.User, verb)
		}
		selection, err := readSelection(r.Body)
		if err != nil {
			return nil, err
		}
		return c.withForwarding(func(r *request, s *source.Routes) (any, error) {
			count, err := change(r.Context(), s.Letters, selection.IDs)
			if count > 0 {
				c.o.Logger.Info("dead letters changed in the console", "action", verb, "count", count, "user", c.userName(r.visitor), "from", r.visitor.Addr.Addr())
			}
			return Changed{count}, err
		})(r)
	}
}

func readSelection(body io.Reader) (s Selection, err error) {
	text, err := io.ReadAll(io.LimitReader(body, maxSelectionBytes+1))
	if len(text) > maxSelectionBytes {
		return s, errorf(http.StatusRequestEntityTooLarge, "the body has more than %d bytes", maxSelectionBytes)
	}
	var fields map[string]json.RawMessage
	if err = cmp.Or(err, json.Unmarshal(text, &fields), json.Unmarshal(text, &s)); err != nil {
		return s, errorf(http.StatusBadRequest, "cannot read the selection: %v", err)
	}
	// A further field may be meant as a filter. Ignoring it would drop more than the caller wants.
	if len(fields) != 1 || s.All == (len(s.IDs) > 0) {
		return s, errorf(http.StatusBadRequest, `the body must be {"ids": [ID, ...]} or {"all": true}`)
	}
	return s, nil
}

func replayDeadLetters(_ context.Context, letters *deadletters.Store, ids []int64) (int, error) {
	replayed, err := letters.Replay(deadletters.Selection{IDs: ids})
	if err != nil {
		return 0, err
	}
	return len(replayed), nil
}

// dropDeadLetters never drops delayed messages as part of "all", since the list does not show them.
func dropDeadLetters(ctx context.Context, letters *deadletters.Store, ids []int64) (count int, _ error) {
	selections := []deadletters.Selection{{IDs: ids}}
	if len(ids) == 0 { // held messages go first: dropping the message that they wait for would send them
		selections = []deadletters.Selection{{State: deadletters.Held}, {State: deadletters.Replaying}, {State: deadletters.Refused}}
	}
	for _, selection := range selections {
		dropped, err := letters.Drop(ctx, selection)
		if err != nil {
			return count, err
		}
		count += len(dropped)
	}
	return count, nil
}
