package link

// Cork has the connections of the Link's Meters collect small writes until uncork is called. Each then passes them on
// in one write, which a tunnel compresses together.
func (l *Link) Cork() (uncork func()) {
	ended := make(chan struct{})
	l.cork.Store(&ended)
	return func() {
		l.cork.CompareAndSwap(&ended, nil)
		close(ended)
	}
}

// Corked returns a channel that is closed when the Link's cork ends, or nil if it has none.
func (l *Link) Corked() <-chan struct{} {
	if ended := l.cork.Load(); ended != nil {
		return *ended
	}
	return nil
}

// Write treats collected bytes as a socket treats those in its buffer: if they fail, the next Write does.
func (c *meteredConn) Write(p []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if ended := c.link.cork.Load(); ended != nil && c.err == nil && len(c.corked)+len(p) <= writeChunk {
		if c.corked == nil {
			go c.flushAfter(*ended)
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

func (c *meteredConn) flushAfter(ended <-chan struct{}) {
	<-ended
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
