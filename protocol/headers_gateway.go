package protocol

// FieldClientAddress is the field of DeclareClient: the ip:port of the client for which a gateway has connected.
// In Heartbeat and UnregisterClient, it marks a producer that shares its connection with others.
const FieldClientAddress = "clientAddress"
