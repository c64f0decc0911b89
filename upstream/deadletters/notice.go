package deadletters

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/sluicemq/sluice/protocol/message"
)

// PropertyNotice marks a notice, and has the ID of its letter.
const PropertyNotice = "SLUICE_DEAD_LETTER"

// noticeBody is how many bytes of a body a notice has: size is the usual reason for a refusal.
const noticeBody = 64 << 10

// stageOfRefused decides whether a refusal gets a notice. That of a notice gets none,
// or an upstream that refuses everything would be sent notices without end.
func (s *Store) stageOfRefused(m *message.Message) stage {
	if _, notice := message.Property(m.Properties, PropertyNotice); notice || s.current().NoticeTopic == "" {
		return parked
	}
	return unannounced
}

// announce publishes the notices that are due. A power cut may have one published
// twice, with the same unique key.
func (s *Store) announce(ctx context.Context) error {
	for ctx.Err() == nil {
		e, notice, err := s.nextNotice()
		if e == nil {
			return nil
		}
		// Without the lock: room in the spool may depend on a lane that is about to park.
		if topic := s.current().NoticeTopic; err == nil && topic != "" {
			err = s.o.Publish(ctx, topic, notice)
		}
		if err == nil || errors.Is(err, errDamaged) {
			err = s.announced(e)
		}
		if err != nil {
			return fmt.Errorf("publish the notice of a dead letter: %w", err)
		}
	}
	return nil
}

func (s *Store) announced(e *entry) error {
	s.disk.Lock()
	defer s.disk.Unlock()
	if e.stage != unannounced {
		return nil
	}
	return s.moveLocked(parked, e)
}

func (s *Store) nextNotice() (e *entry, notice message.Message, err error) {
	s.disk.Lock()
	defer s.disk.Unlock()
	i := slices.IndexFunc(s.index.letters, func(e *entry) bool { return e.stage == unannounced })
	if i < 0 {
		return nil, notice, nil
	}
	e = s.index.letters[i]
	m, _, err := s.folder.read(e)
	if err != nil {
		return e, notice, err
	}
	c := contentsOf(e.Letter, &m)
	c.State, c.Truncated, c.Body = Refused, len(c.Body) > noticeBody, c.Body[:min(len(c.Body), noticeBody)]
	notice.BornTimestamp = time.Now().UnixMilli()
	notice.SetProperty(message.PropertyUniqueKey, fmt.Sprintf("%08X%08X%012X%04X", e.Sum, e.ParkedAt.Unix(), e.ID, e.Refusals))
	notice.SetProperty(PropertyNotice, strconv.FormatInt(e.ID, 10))
	notice.SetProperty(message.PropertyDeadLetterOriginTopic, e.Topic)
	notice.Body, err = json.Marshal(c)
	return e, notice, err
}
