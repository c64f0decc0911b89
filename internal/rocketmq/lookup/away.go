package lookup

import "fmt"

// FieldAway is the ext field with which a request for the cluster's brokers also asks for those that are away.
const FieldAway = "SLUICE_ABSENT"

// An AwayError is the name of a broker group for which a request has to wait. It is empty for the unknown
// leader of a logical queue.
type AwayError string

func (e AwayError) Error() string {
	if e == "" {
		return "the broker that leads the queue has no master"
	}
	return fmt.Sprintf("broker %.127s is away or has no master (if it will not return, run 'sluice cluster forget %.127s')", string(e), string(e))
}
