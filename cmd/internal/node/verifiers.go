package node

import (
	"github.com/sluicemq/sluice/broker/delay"
	"github.com/sluicemq/sluice/internal/storage/mqttstate"
	"github.com/sluicemq/sluice/internal/storage/state"
	"github.com/sluicemq/sluice/spool/positions"
	"github.com/sluicemq/sluice/upstream/deadletters"
)

// stateVerifiers let a replica prove the state files that are not JSON.
var stateVerifiers = state.Verifiers{
	positions.MovesFile:   positions.VerifyMoves,
	"config/timercheck":   delay.VerifyCheckpoint,
	"config/mqttSessions": mqttstate.Verify,
	"dead-letters/*":      deadletters.VerifyLetter,
}
