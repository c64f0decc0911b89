package fleet

import (
	"slices"
	"strings"

	"github.com/sluicemq/sluice/internal/observe/version"
)

// A Level says how urgently an edge needs its operator.
type Level string

// The levels of a problem.
const (
	Failing Level = "failing" // messages are lost, rejected or not forwarded
	Warning Level = "warning"
	Notice  Level = "notice" // the edge needs no attention
)

// levels has the most urgent one first.
var levels = []Level{Failing, Warning, Notice}

// The codes of the problems that the broker finds. All others are an edge's own, from docs/reference/problems.md.
const (
	codeNewLoss       = "new-loss"
	codeMissed        = "commands-deleted"
	codeDenied        = "access-denied"
	codeLimited       = "rate-limited"
	codeQuiet         = "quiet"
	codeDisconnected  = "disconnected"
	codeStopped       = "stopped"
	codeIDConflict    = "id-conflict"
	codeRevoked       = "revoked"
	codeCloneRefused  = "clone-refused"
	codeJoinRefused   = "join-refused"
	codeHostReplaced  = "host-replaced"
	codeRolloutFailed = "rollout-failed"
	codeConfigUnknown = "config-unknown"
	codeConfigBehind  = "config-behind"
	codeAwaited       = "never-reported"
	codeTooOld        = "edge-too-old"
	codeHalted        = "forwarding-halted"
	codeOldBacklog    = "old-backlog"
	codeClonesInTurn  = "clones-take-turns"
	codeRolledBack    = "rolled-back"
	codeBudgetLow     = "budget-low"
	codeDeadLetters   = "dead-letters"  // also an edge's own
	codeClockWrong    = "clock-wrong"   // only an edge's own
	codeBudgetUsed    = "budget-used"   // only an edge's own
	codeUpstreamFull  = "upstream-full" // only an edge's own
)

const (
	askEdge   = "'sluice status --edge ID' has the cause and the fix."
	checkDisk = "Check the edge's disk, then restart Sluice there."
)

// reasons words the problems for an operator at the core, who cannot see the edge's status. Within a level, the
// order of this list is that of the edges. A code that it lacks is shown as it is, after the others.
var reasons = []Problem{
	{codeNewLoss, Failing, "Lost messages", "Run 'sluice gaps --edge ID' and 'sluice status --edge ID' to see which and why."},
	{codeMissed, Failing, "Commands were deleted before it fetched them", "Send them again if they are needed, then run 'sluice status dismiss' at the core."},
	{"messages-lost", Failing, "Has a damaged store", "Check the edge's disk, then run 'sluice status dismiss --edge ID'."},
	{"upstream-loss", Failing, "An upstream may have lost its messages", "'sluice status --edge ID' says whether they can be replayed."},
	{"downlink-gap", Failing, "May have missed commands", "'sluice status --edge ID' says why. Send again what it still needs, then run 'sluice status dismiss --edge ID'."},
	{"messages-missed", Failing, "Deleted messages that a local consumer had not read", "'sluice status --edge ID' names the consumer group or the topic. Send again what is still needed, then run 'sluice status dismiss --edge ID'."},
	{codeDenied, Failing, "Has asked for a topic that it may not use", "Grant it with 'sluice edge update'."},
	{"store-replaced", Failing, "Began with an empty store on a known host", "Check that its data disk is mounted. If the old store is gone, run 'sluice status dismiss --edge ID'."},
	{"store-hidden", Failing, "Has run without its data disk, and may have left messages in another store", "Let the store beneath the mount point drain, then run 'sluice status dismiss --edge ID'."},
	{"store-broken", Failing, "Is stuck: its store is broken or gone", checkDisk},
	{"disk-hung", Failing, "Is stuck: its disk hangs", checkDisk},
	{"part-stuck", Failing, "Is stuck", checkDisk},
	{"store-full", Failing, "Rejects messages: its store is full", "Free disk space on the edge, or let its backlog drain. Never delete files of the store."},
	{"store-unwritable", Failing, "Rejects messages: its disk cannot be written", "Check the edge's disk."},
	{"disk-slow", Failing, "Rejects messages: its disk is slow", "Check the edge's disk, and what else uses it."},
	{"master-waiting", Failing, "Rejects messages: it waits for its replica", "Start the replica; see 'sluice status --edge ID'."},
	{"stream-full", Failing, "Rejects messages: a stream is full", "Let the backlog drain, or raise the stream's limit with 'sluice edge apply FILE --edges ID'."},
	{"route-disk-full", Failing, "Cannot forward: its disk is full", "Free disk space on the edge."},
	{"dead-letters-full", Failing, "Cannot forward: too many dead letters", "Run 'sluice dlq replay --all --edge ID', or drop some."},
	{"join-needed", Failing, "Cannot forward: the core refuses it", "Let it in with 'sluice edge admit'."},
	{"upstream-offline", Failing, "Cannot forward: an upstream or a topic is unavailable", "Check the upstream, and that its topics exist and are permitted. 'sluice status --edge ID' has the error."},
	{"upstream-stalled", Failing, "Cannot forward: an upstream acknowledges nothing", "Check the edge's link and the upstream's status. 'sluice status --edge ID' has the error."},
	{"message-waiting", Failing, "Cannot forward a queue: an upstream does not accept its first message", askEdge},
	{codeTooOld, Failing, "Is refused: its release is before " + version.OldestPeer, "Upgrade Sluice on the edge. Its messages wait in its spool."},
	{codeHalted, Failing, "Cannot forward", askEdge},
	{codeQuiet, Failing, "No contact", "Check its power, link and credentials. If it is retired, run 'sluice edge forget'."},

	// Installed alerts page for each failing problem except quiet, which follows this one.
	{codeDisconnected, Warning, "Has lost its connection", "Check that Sluice runs there, and the edge's power and link."},
	{codeUpstreamFull, Warning, "Has to wait: a broker is short of space", "'sluice status' at that broker names who holds the space. The edge continues by itself."},
	{codeIDConflict, Warning, "Another user reports under its id", "Give each edge its own edge_id. If this edge has changed its user, run 'sluice edge forget'."},
	{codeCloneRefused, Warning, "A clone or a restored backup of it was refused", "Let that host in with 'sluice edge admit' if it is your copy, or the edge itself after a rotation that it has missed. Otherwise revoke the edge."},
	{codeJoinRefused, Warning, "A host cannot join under this id", "If the host is yours, let it in with 'sluice edge admit'."},
	{codeHostReplaced, Warning, "A host that was replaced under this id is running", "'sluice edge admit' lets the old host deliver its messages. With --id, it becomes an edge again."},
	{"edge-cloned", Warning, "Another sidecar has its id", "Give each its own id."},
	{codeClonesInTurn, Warning, "Clones of it connect in turns", "Retire one, or run both at once and give the refused one its own id with 'sluice edge admit'. If you have made no copy, revoke the edge."},
	{"message-cut-off", Warning, "Its link keeps breaking during a large message", askEdge},
	{"message-over-budget", Warning, "Its daily budget cannot pay for a large message", askEdge},
	{"route-blocked", Warning, "Keys wait behind a dead letter", "Run 'sluice dlq replay --all --edge ID', or drop the dead letter."},
	{codeDeadLetters, Warning, "Has dead letters", "'sluice dlq list --edge ID' says why they were rejected. Drop them, or run 'sluice dlq replay --all --edge ID'."},
	{"orphaned-backlog", Warning, "Has a backlog for a removed upstream", "Restore the route, or run 'sluice upstream transfer FROM TO --edge ID'."},
	{codeBudgetUsed, Warning, "Has used up its daily budget", "Wait for the next day, or raise daily_budget with 'sluice edge apply FILE --edges ID'. The core cannot reach an edge whose budget for it is used up."},
	{"backlog-growing", Warning, "Has a backlog that cannot catch up", askEdge},
	{codeOldBacklog, Warning, "Has an old backlog", "If it does not shrink, check the edge's link and rate limit."},
	{"input-failing", Warning, "An input fails", askEdge},
	{"anonymous-refused", Warning, "Refuses other hosts: a listener has neither a login nor the key anonymous", "'sluice status --edge ID' names the listener. Give it users, or set anonymous: true, in the edge's own file."},
	{"producer-rejected", Warning, "Keeps rejecting a producer", askEdge},
	{"input-limit-exceeded", Warning, "An input has rejected or dropped something at a limit", askEdge},
	{"downlink-offline", Warning, "Receives no commands: a downlink is offline", "Check that the topic exists, and that the edge may receive it."},
	{"downlink-blocked", Warning, "Receives no commands: its disk or a local stream is full", "Free disk space, consume the commands on the edge, or raise the stream's limit with 'sluice edge apply FILE --edges ID'."},
	{"no-subscriber", Warning, "An MQTT server has dropped its messages, because nobody subscribes", askEdge},
	{"mqtt-session-shared", Warning, "Another client may have its MQTT client id", askEdge},
	{"mqtt-status-denied", Warning, "An MQTT server denies its status topic", askEdge},
	{"unrouted-topic", Warning, "Has a topic that nothing forwards or consumes", "Add a route with 'sluice edge apply FILE --edges ID', or correct the producer's topic."},
	{"on-change-ineffective", Warning, "Forwards unchanged messages in spite of on_change", askEdge},
	{"timestamps-wrong", Warning, "Has given messages wrong times", "'sluice status --edge ID' has their range. Correct them at the destination, then run 'sluice status dismiss --edge ID'."},
	{"upstream-timestamps-replaced", Warning, "Its Kafka records cannot have its clock's time", "Set the edge's clock, or the Kafka broker's if that is the wrong one."},
	{"state-lost", Warning, "Has lost a state file", askEdge},
	{"state-not-saved", Warning, "Cannot save its state", "Check the edge's disk."},
	{"config-not-in-force", Warning, "Its new configuration is not in force", "'sluice status --edge ID' names the file to correct."},
	{codeRolloutFailed, Warning, "Has failed the roll-out", "If the roll-out is done or waiting, remove the cause, and the edge tries again. Otherwise run 'sluice edge apply' with a corrected file, or 'sluice edge rollback'."},
	{codeConfigUnknown, Warning, "Has followed a roll-out that the core does not know", "The core may have been restored. See the overlay with 'sluice config show --edge ID', and apply the file that it should have, or take back by its version a roll-out that it should not have."},
	{codeClockWrong, Warning, "Its clock is wrong", "Give the edge a time service. If all edges are off by the same time, check their upstream's clock."},
	{"certificate-invalid", Warning, "A certificate is not valid", "Set the edge's clock, or renew the certificate."},
	{"certificate-expiring", Warning, "A certificate expires soon", "Renew it; 'sluice status --edge ID' names the file."},
	{"certificate-incomplete", Warning, "A certificate chain cannot be read whole", "Repair its file; 'sluice status --edge ID' names the block."},
	{"slave-disconnected", Warning, "Its replica is disconnected", "Start the replica, or read its status."},
	{codeRevoked, Warning, "Is revoked", "If it is stolen or retired, remove it with 'sluice edge forget'. Otherwise let it in again with 'sluice edge admit'."},

	{codeStopped, Notice, "Was shut down", "Start Sluice there. If the edge is retired, run 'sluice edge forget'."},
	{codeRolledBack, Notice, "Was rolled back to a backup or a snapshot", "If nobody has restored it and its disk is not frozen, look for a copy of it. 'sluice edge forget' ends this notice."},
	{"downlink-repeats", Notice, "May have delivered commands twice", askEdge},
	{"group-dead-letters", Notice, "A local consumer group has dead letters", askEdge},
	{"input-limit-reached", Notice, "An input has slowed a client or divided a line at a limit", askEdge},
	{codeLimited, Notice, "Is limited to its rate", "If its messages must not wait, raise the rate with 'sluice edge update --rate'."},
	{codeBudgetLow, Notice, "Less than a tenth of its daily budget is left", "Raise daily_budget with 'sluice edge apply FILE --edges ID' if its messages must not wait."},
	{codeConfigBehind, Notice, "Does not have the overlay that was last chosen for it", "'sluice edge rollouts' has the progress, and the cause of a stop."},
	{codeAwaited, Notice, "Has joined or was admitted, but has not reported here", "Start its sidecar, unless it reports to another broker."},
	{"starting", Notice, "Is starting", "Wait for its next report."},
}

// Reasons returns all problems that the list of edges has words for, the most urgent first.
func Reasons() []Problem { return slices.Clone(reasons) }

// remedy words a fix for one edge: as commands for the core, as far as the edge allows them.
func (e *Edge) remedy(fix string) string {
	remote := Off
	if e.Figures != nil {
		remote = e.Remote
	}
	changes := slices.ContainsFunc([]string{"status dismiss", "dlq replay", "upstream transfer", "edge apply"},
		func(command string) bool { return strings.Contains(fix, command) })
	if remote == Manage || remote == Read && !changes {
		return strings.ReplaceAll(fix, " ID'", " "+e.ID+"'")
	}
	return onTheEdge.Replace(fix)
}

var onTheEdge = strings.NewReplacer(" --edge ID'", "' on the edge", " with 'sluice edge apply FILE --edges ID'", " on the edge")

// reasonIndex maps a code to its place in reasons.
var reasonIndex = func() map[string]int {
	index := map[string]int{}
	for i, r := range reasons {
		index[r.Code] = i
	}
	return index
}()

// reasonFor returns the problem that has a code.
func reasonFor(code string) Problem {
	if i, known := reasonIndex[code]; known {
		return reasons[i]
	}
	return Problem{Code: code, Level: Warning, Reason: "Reports " + code, Fix: askEdge}
}
