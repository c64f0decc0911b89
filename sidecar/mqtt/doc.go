// Package mqtt is the sidecar's door for MQTT 3.1.1 and 5. What clients publish is stored like any
// other message, and given to the subscribers of this host.
//
// The server is mochi-mqtt. It decodes and encodes packets, answers CONNECT, SUBSCRIBE, UNSUBSCRIBE
// and PINGREQ, and keeps the tree of subscriptions. Messages and their acknowledgements are taken
// out of the stream before it reads them (connection.Read), because version 2.7.9
//
//   - answers a client of 3.1.1 with PUBACK when a hook fails, and handles one PUBLISH at a time,
//     which would be one flush each;
//   - keeps the packet ids of both directions in one table, resends in no order within a second,
//     and stops delivering to a subscriber that has once reached its Receive Maximum;
//   - bounds what it keeps by number only, and lets a subscriber that does not read block publishers;
//   - checks no rights for wills, and times them, sessions and retained messages by the wall clock.
//
// Its Serve and Close are never called: the one runs five tickers a second, the other races with
// connections that are being accepted. Nor does it see two connections of one client at a time.
//
//	socket ─▶ reader ─▶ mochi
//	            └─▶ inbox ─▶ burst ─▶ ingest ─▶ retained ─▶ outboxes of subscribers ─▶ PUBACK
//
// Lock order: the save of retained messages, their table, then sessions or an outbox. No socket is written under
// any of them.
package mqtt
