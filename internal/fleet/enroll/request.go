package enroll

// A Request asks a master to record a certificate that the gateway is about to issue. It is the body of
// protocol.EnrollEdge, and may be repeated.
type Request struct {
	Identity Identity `json:"identity"`

	// Uses is the limit of the token in a join, and zero in a renewal.
	Uses    int  `json:"uses,omitempty"`
	Named   bool `json:"named,omitempty"`   // the token is for this edge id, so it replaces the hosts that have it
	Expired bool `json:"expired,omitempty"` // the token only serves to repeat a join whose response was lost

	Former string `json:"former,omitempty"` // see Application

	// Replaces is the key of the generation before, if a renewal has a new one.
	Replaces Fingerprint `json:"replaces,omitempty"`

	// Check changes nothing, and also asks whether another process is using the key that would be replaced.
	Check bool `json:"check,omitempty"`

	// Claim asks about the runs of the enrollment instead. It comes with Check.
	Claim   Claim `json:"claim,omitempty"`
	Waiting bool  `json:"waiting,omitempty"` // the run has been refused as a clone before

	// CheckIn, unless it is part of a join, makes the response a Swap, and no certificate is recorded.
	CheckIn *CheckIn `json:"check_in,omitempty"`
}

// A Revocation is the body of protocol.RevokeEdge. It has an Edge or a Token.
type Revocation struct {
	Edge  string `json:"edge,omitempty"`
	Token string `json:"token,omitempty"` // a Token.ID; edges that have joined with it stay
	// Before also revokes the hosts of Edge that the table lacks, if they have joined before this Identity.Joined.
	Before int64 `json:"before,omitempty"`
}

// Revoked is the response to a Revocation.
type Revoked struct {
	Found  bool `json:"found"`
	Shared bool `json:"shared,omitempty"` // always set; the command of 0.0.2211 reads it
}

// Outdated is the response to protocol.ListOutdatedEdges, whose body is a Fingerprint: the edges that have a
// certificate of another authority.
type Outdated struct {
	Count int      `json:"count"`
	Edges []string `json:"edges"` // the first few
}

// FieldFromEnrollment in an edge's query of a group's offset asks for the start at its id's first join, if there is none.
const FieldFromEnrollment = "sluiceFromEnrollment"
