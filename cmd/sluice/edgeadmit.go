package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/cargo"
)

// An admission is one run of 'edge admit'. Its exported fields are the outcome.
type admission struct {
	Fingerprint string `json:"fingerprint"`
	Edge        string `json:"edge"`
	Rescues     string `json:"rescues,omitempty"`
	Evicts      bool   `json:"evicts,omitempty"`

	rescue bool
	yes    *confirmer
}

func newEdgeAdmit(s streams) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "admit FINGERPRINT",
		Short: "Let in a host that the core refuses",
		Long: `Let in the host that has this fingerprint in 'sluice edge list'. It connects at its next attempt, and nobody has to be at the edge.
An id that exists keeps its rights, unless the host's token was made with --send or --consume. A new id gets the rights of
the host's token or its edge.

A clone gets a new id, and so does a host whose id is that of a connected edge. A host that another has replaced is
rescued: it may only deliver its messages, under the old id. Other hosts keep their ids. With --id, the host becomes
that edge, and replaces the host that has the id.`,
		Example: "  sluice edge admit 5d41402abc4b2a76b9719d91 -c core.yaml\n  sluice edge admit 5d41402abc4b2a76b9719d91 --id plant-8 -c core.yaml",
		Args:    cobra.ExactArgs(1),
	}
	r, asJSON, a := addReachFlags(cmd, s), addJSONFlag(cmd), &admission{yes: addYesFlag(cmd, s)}
	cmd.Flags().StringVar(&a.Edge, "id", "", "the `ID` that the host gets")
	cmd.Flags().BoolVar(&a.rescue, "rescue", false, "rescue the host even if it is listed as a clone")
	cmd.MarkFlagsMutuallyExclusive("id", "rescue")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := cargo.CheckEdge(a.Edge); err != nil && cmd.Flags().Changed("id") {
			return usagef("--id: %v", err)
		}
		r.timeout += enroll.ProbeTimeout(false) // in which a master finds out whether a connected host is alive
		a.Fingerprint = strings.ToLower(strings.TrimSpace(args[0]))
		if err := r.with(cmd, a.run); err != nil {
			return err
		}
		return printOutcome(cmd, *asJSON, a, "admitted %s", a)
	}
	return cmd
}

func (a *admission) String() string {
	switch text := a.Fingerprint + " as edge " + a.Edge; {
	case a.Rescues != "":
		return text + ", which only delivers the messages of " + a.Rescues
	case a.Evicts:
		return text + ", which replaces the host that had this id"
	default:
		return text
	}
}

func (a *admission) run(ctx context.Context, c *client.Client) error {
	key, err := askStanding(ctx, c, enroll.AdmissionRequest{Fingerprint: a.Fingerprint})
	switch id := key.Admitted; {
	case id != nil && (cmp.Or(a.Edge, id.Edge) != id.Edge || a.rescue && id.Rescues == ""):
		return fmt.Errorf("the host has been admitted as edge %s already; revoke that edge, and the host is listed again", id.Edge)
	case id != nil:
		a.Edge, a.Rescues = id.Edge, id.Rescues
		return nil
	case key.Applicant == nil:
		return cmp.Or(err, fmt.Errorf("no refused host has the fingerprint %.64q; see 'sluice edge list'", a.Fingerprint))
	}
	id, err := a.decide(ctx, c, key.Applicant)
	if err != nil {
		return err
	}
	result, err := askStanding(ctx, c, enroll.AdmissionRequest{Applicant: key.Applicant, Admit: id})
	if result.Admitted != nil { // a master that is away learns of it from the others
		return nil
	}
	return err
}

// decide returns the applicant's new identity, once the operator has agreed to it.
func (a *admission) decide(ctx context.Context, c *client.Client, applicant *enroll.Applicant) (*enroll.Identity, error) {
	wanted := cmp.Or(a.Edge, applicant.Identity.Edge)
	standing, err := askStanding(ctx, c, enroll.AdmissionRequest{Edge: wanted})
	if standing == (enroll.Standing{}) {
		return nil, err
	}
	id := applicant.NewIdentity(a.Edge, a.rescue, standing)
	a.Edge, a.Rescues, a.Evicts = id.Edge, id.Rescues, id.Edge == wanted && standing.Held
	switch {
	case a.Evicts && err != nil:
		return nil, errors.Join(fmt.Errorf("cannot tell whether edge %s is connected", wanted), err)
	case a.Evicts && standing.Live && a.yes.missing():
		return nil, usagef("edge %s is connected, and would be replaced; choose another id, or confirm with --yes", wanted)
	}
	if applicant.Joining && id.Edge == wanted && standing.Taken {
		preview := enroll.Update{Edges: []string{id.Edge}, Send: id.Send, Receive: id.Receive, Keeps: &applicant.Identity.Keeps, Preview: true}
		_, _ = updateEdges(ctx, c, &preview, a.yes.cmd.ErrOrStderr()) // one master's warnings are enough
	}
	return id, a.yes.confirm(fmt.Sprintf("The host at %s was refused: %s. Admit %s?", applicant.Address, applicant.Refusal.Detail, a))
}

// askStanding returns the merged responses of the masters, also if some have failed.
func askStanding(ctx context.Context, c *client.Client, req enroll.AdmissionRequest) (standing enroll.Standing, err error) {
	body, _ := json.Marshal(req) // strings and numbers cannot fail
	err = askMasters(ctx, c, protocol.AdmitEdge, body, standing.Merge)
	return standing, err
}
