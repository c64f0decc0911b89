// Package scale holds tests that measure, from outside, what the sluice binary costs
// where there is much of something: a backlog, topics, old messages that are read, or
// hours at a slow rate on flash.
//
// Without a build tag, they count writes to flash, in process and on virtual time. The tag system
// adds small versions of the others, which limit bytes and files but no durations. The build tag
// scale adds the full-size measurements, which end with a table:
//
//	go test ./test/scale -tags system,scale -v -timeout 1h -run Scale
//
// SCALE_GB (50), SCALE_TOPICS (100000) and SCALE_FLASH_SECONDS (60) change their sizes.
// SCALE_SIDECAR_TOPICS (10000) sets the topics that a sidecar forwards.
// SCALE_DOOR_MESSAGES (400000) and SCALE_DOOR_ROUNDS (3) do so for the doors of a sidecar.
package scale
