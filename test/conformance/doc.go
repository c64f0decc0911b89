// Package conformance runs the integration tests that Apache publishes with its
// own servers (rocketmq-test 4.9.4) against two of our brokers and our name server.
//
//	go test -tags conformance -v -timeout 40m ./test/conformance            # all of them
//	go test -tags conformance -v ./test/conformance -run 'Apache/.*Pop.*'   # some
//
// It needs Java 25 and Maven. What Maven fetches is kept in target/, and so is the output
// of every class that failed. The one class of Apache's that starts servers in process is replaced by
// src/…/BaseConf.java, which uses those that run.
package conformance
