package lookup

// FieldInspect marks the route request of a client that will neither send nor consume with the result. A sidecar takes
// any other for the topic's first use.
const FieldInspect = "SLUICE_INSPECT"

// ProbeTopic is what a sidecar looks up to test its upstream. Earlier releases do so without FieldInspect.
const ProbeTopic = "SLUICE_PROBE"
