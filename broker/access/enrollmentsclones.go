package access

import (
	"sync"
	"time"

	"github.com/sluicemq/sluice/internal/enroll"
)

// refusedClones remembers, in memory, when a clone of each edge was last refused. Only an edge in the table of
// enrollments can have one, which bounds its size. The zero value is ready.
type refusedClones struct {
	mu sync.Mutex
	at map[string]time.Time
}

// note records a verdict on an edge's certificate, if that is the refusal of a clone.
func (r *refusedClones) note(edge string, verdict error) {
	if enroll.ReasonOf(verdict) != enroll.Cloned {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.at == nil {
		r.at = map[string]time.Time{}
	}
	r.at[edge] = time.Now()
}

// CloneRefused returns when this process last refused a clone of an edge, or the zero time.
func (c *Control) CloneRefused(edge string) time.Time {
	c.clones.mu.Lock()
	defer c.clones.mu.Unlock()
	return c.clones.at[edge]
}
