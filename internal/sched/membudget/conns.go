package membudget

import "time"

// A Refusal is a connection that a server has closed because it had no space for it.
type Refusal struct {
	At time.Time
	// Limit is the number of connections that the server had reached, or 0 if the process lacked file descriptors.
	Limit int
}

// LimitConns sets the number of tunnels that the process has memory for, outside the shares. Call it before the budget is used.
func (b *Budget) LimitConns(n int) { b.conns = n }

// Conns returns the number of LimitConns, or 0 if there is none.
func (b *Budget) Conns() int {
	if b == nil {
		return 0
	}
	return b.conns
}

// Refuse records a Refusal.
func (b *Budget) Refuse(limit int) {
	if b != nil {
		b.refusal.Store(&Refusal{time.Now(), limit})
	}
}

// LastRefusal returns the latest Refusal, or nil.
func (b *Budget) LastRefusal() *Refusal { return b.refusal.Load() }
