package enroll

import "slices"

// Keeps names the lists of topics that a join leaves as they are if its id has had a host before.
type Keeps struct {
	Send    bool `json:"send,omitempty"`
	Receive bool `json:"receive,omitempty"`
}

// DefaultSend returns the topics that a token made without --send gives a new id.
func DefaultSend() []string { return []string{"*"} }

// DefaultReceive returns the topics that a token made without --consume gives a new id.
func DefaultReceive() []string { return []string{CommandTopic, CommandsOf + edgePlaceholder} }

// Keeps returns the lists for which the token was made without a flag. Earlier releases marked no flag in their
// tokens, so a list that differs from the default counts as given too.
func (c *Claims) Keeps() Keeps {
	return Keeps{
		Send:    !c.SendGiven && slices.Equal(c.Send, DefaultSend()),
		Receive: !c.ReceiveGiven && slices.Equal(c.Receive, DefaultReceive()),
	}
}
