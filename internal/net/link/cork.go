package link

import "context"

// Cork has the connections of the Link's Meters collect small writes until uncork is called. Each then passes them on
// in one write, which a tunnel compresses together.
func (l *Link) Cork() (uncork func()) {
	cork, end := context.WithCancel(context.Background())
	l.cork.Store(&cork)
	return func() {
		l.cork.CompareAndSwap(&cork, nil)
		end()
	}
}

// Corked returns a context that ends with the Link's cork, or nil if it has none. A cork can outlast a connection,
// so wait for its end with context.AfterFunc and not in a goroutine.
func (l *Link) Corked() context.Context {
	if cork := l.cork.Load(); cork != nil {
		return *cork
	}
	return nil
}

// Write treats collected bytes as a socket treats those in its buffer: if they fail, the next Write does.
func (c *meteredConn) Write(p []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if cork := c.link.Corked(); cork != nil && c.err == nil && len(c.corked)+len(p) <= writeChunk {
		if c.corked == nil {
			context.AfterFunc(cork, c.flush)
		}
		c.corked = append(c.corked, p...)
		return len(p), nil
	}
	c.flushLocked()
	if c.err != nil {
		return 0, c.err
	}
	return c.write(p)
}

func (c *meteredConn) flush() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.flushLocked()
}

func (c *meteredConn) flushLocked() {
	if c.corked != nil {
		_, c.err = c.write(c.corked)
		c.corked = nil
	}
}
