package memcluster

import (
	"log/slog"

	"github.com/rlserver/rlserver/commands"
	"github.com/rlserver/rlserver/decide"
	"github.com/rlserver/rlserver/ops"
	"github.com/rlserver/rlserver/ops/acl"
	"github.com/rlserver/rlserver/ops/buckets"
	"github.com/rlserver/rlserver/policy/envoyconfig"
	"github.com/rlserver/rlserver/report/activity"
	"github.com/rlserver/rlserver/state"
)

// Config describes the parts of one node.
type Config struct {
	decide.Config

	Policies *Policies // for the engine and for the operator's functions
	Commands commands.Config
}

// NewConfig returns the Config of a node without a cluster, on which every client may do everything.
func NewConfig(store *state.Store, policies *Policies, ownership decide.Ownership, clock Clock) Config {
	users := acl.OpenUsers(commands.ACLCommands())
	return Config{
		Config: decide.Config{
			Store:     store,
			Ownership: ownership,
			Clock:     clock.Now,
			After:     clock.After,
			Bounds:    policies.Bounds(),
			MaxKey:    commands.DefaultMaxKey,
		},
		Policies: policies,
		Commands: commands.Config{
			Ops:    &ops.Core{Now: clock.Now, Log: slog.New(slog.DiscardHandler)},
			Server: server{},
			Users:  func() *acl.Users { return users },
		},
	}
}

// Build connects the parts as package node does. Unless Commands.Ops has an Activity, reports cover only this node.
func (c Config) Build() (*decide.Engine, *buckets.Service, *commands.Dispatcher) {
	c.Config.Policies = c.Policies
	c.Store.UsePolicies(c.Policies.View)
	engine := decide.New(c.Config)
	service := buckets.New(engine, nil)
	core := c.Commands.Ops
	core.Stores = ops.Stores{Policies: c.Policies, Records: c.Policies, Domains: noDomains{}}
	core.Buckets = service
	core.Go = func(work func()) { work() } // Exchange does not wait for another goroutine
	core.Missing = func() activity.Missing { return activity.Missing{} }
	if core.Activity == nil {
		core.Activity = func(done func(activity.Report)) { done(activity.Merge(engine.Top().Report(core.Now()))) }
	}
	c.Commands.Engine, c.Commands.Buckets = engine, service
	return engine, service, commands.New(c.Commands)
}

// server has no connections or settings to show, and panics if a command asks for them.
type server struct{ commands.Server }

// Describe implements commands.Server.
func (server) Describe() commands.ServerInfo { return commands.ServerInfo{} }

// noDomains has no Envoy domains, and panics if a command changes them.
type noDomains struct{ envoyconfig.Store }

// View implements envoyconfig.Store.
func (noDomains) View() *envoyconfig.Set { return nil }
