package controller

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"math"
)

// controllerService is the first byte of a connection from another controller. Requests and responses follow
// in turn, each as two bytes of length and a JSON object.
const controllerService = 'C'

const protocolVersion = 1

type operation string

const (
	// opDescribe asks only for the description.
	opDescribe operation = "describe"
	// opAdmit makes the controller with Store a member of Cluster. Init adds the Founders.
	opAdmit operation = "admit"
	// opReplace asks the Raft leader to replace Voter.
	opReplace operation = "replace"
	// opRaft passes the connection to Raft, if the controller has Store and belongs to Cluster.
	opRaft operation = "raft"
)

type request struct {
	Version   int           `json:"version"`
	Operation operation     `json:"operation"`
	Cluster   string        `json:"cluster,omitempty"`
	Store     string        `json:"store,omitempty"`
	Founders  configuration `json:"founders,omitempty"`
	Voter     Peer          `json:"voter,omitzero"`
}

type response struct {
	Description description `json:"description"`
	Error       string      `json:"error,omitempty"`
}

// A description is what a controller says about itself.
type description struct {
	ID      string `json:"id"`
	Store   string `json:"store"`
	Cluster string `json:"cluster,omitempty"`
	Admin   string `json:"admin,omitempty"`
	Leader  string `json:"leader,omitempty"`
	// Peers are the configured voters, and Servers the stored ones.
	Peers   []Peer        `json:"peers,omitempty"`
	Servers configuration `json:"servers,omitempty"`
	// Instance differs for each start. Log is set while Raft runs. Fault says why it cannot rely on its disk.
	Instance string   `json:"instance,omitempty"`
	Log      position `json:"log,omitzero"`
	Fault    string   `json:"fault,omitempty"`
}

func (d *description) leads() bool { return d.Leader != "" && d.Leader == d.ID }

func writeMessage[T request | response](w io.Writer, message T) error {
	text, err := json.Marshal(message)
	if err != nil {
		return err
	}
	if len(text) > math.MaxUint16 {
		return fmt.Errorf("a message of %d bytes is too long", len(text))
	}
	_, err = w.Write(append(binary.BigEndian.AppendUint16(nil, uint16(len(text))), text...))
	return err
}

// readMessage reads nothing beyond the message.
func readMessage[T request | response](r io.Reader) (message T, err error) {
	var length [2]byte
	if _, err := io.ReadFull(r, length[:]); err != nil {
		return message, err
	}
	text := make([]byte, binary.BigEndian.Uint16(length[:]))
	if _, err := io.ReadFull(r, text); err != nil {
		return message, err
	}
	err = json.Unmarshal(text, &message)
	return message, err
}
