// Package rmqv2 has the messages of apache.rocketmq.v2, the gRPC protocol of RocketMQ 5. The script generate writes it
// with npm and protoc, from the definitions of the Apache RocketMQ project (Apache License 2.0).
package rmqv2
