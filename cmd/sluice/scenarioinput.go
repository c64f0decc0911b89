package main

import (
	"cmp"
	"slices"

	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/sidecar/simulate"
)

// An inputCost is the bytes that a message of an input takes besides its body: as a record, and in a compressed backlog.
type inputCost struct{ record, stored float64 }

// inputCosts are measured with names of ordinary length.
var inputCosts = map[string]inputCost{
	"http":     {simulate.RecordOverhead, 8},
	"http-key": {290, 44},
	"rocketmq": {235, 8},
	"sdk":      {290, 27},
	"mqtt":     {315, 9},
	"syslog":   {375, 14},
	"tail":     {370, 24},
}

func (s *scenario) costOf(stream string) inputCost {
	return inputCosts[cmp.Or(s.inputs[stream], s.inputOf(stream))]
}

// inputOf returns the costliest input that the configuration directs to a stream, or else HTTP.
func (s *scenario) inputOf(stream string) string {
	d := &s.config.Doors
	index := s.config.StreamSettings().Index()
	has := func(topic string) bool { return index.Of(topic).Name == stream }
	switch {
	case slices.ContainsFunc(d.Tail.Files, func(f configs.TailFiles) bool { return has(f.Topic) }):
		return "tail"
	case d.Syslog.UDP+d.Syslog.TCP+d.Syslog.Unix != "" && has(d.Syslog.Topic):
		return "syslog"
	case d.MQTT.Listen != "" && slices.ContainsFunc(d.MQTT.Routes, func(r configs.MQTTRoute) bool { return has(r.Topic) }):
		return "mqtt"
	}
	return "http"
}
