package commands

import "slices"

// Table returns all commands. RL.HELP and each section of docs/reference/commands.md use this order.
func Table() []Command {
	return slices.Concat([]Command{
		allowCommand(),
		checkCommand(),
		throttleCommand(),
		refundCommand(),
		resetKeyCommand(),
		inspectCommand(),
		explainCommand(),
		usageCommand(),
		topCommand(),
		helpCommand(),

		policyDelCommand(),
		policyGetCommand(),
		policyListCommand(),
		policySetCommand(),

		recordDelCommand(),
		recordGetCommand(),
		recordListCommand(),
		recordSetCommand(),
		grantCommand(),

		clusterStatusCommand(),
		nodeListCommand(),
		slotListCommand(),
		slotMoveCommand(),
		slotRebalanceCommand(),
	}, nodeChangeCommands(), []Command{
		authCommand(),
		clientCommand(),
		echoCommand(),
		helloCommand(),
		pingCommand(),
		quitCommand(),
		resetCommand(),
		selectCommand(),

		dbsizeCommand(),
		delCommand(),
		existsCommand(),
		expiretimeCommand("expiretime", "second", second),
		flushCommand(),
		getCommand(),
		memoryCommand(),
		objectCommand(),
		expiretimeCommand("pexpiretime", "millisecond", millisecond),
		ttlCommand("pttl", "millisecond", millisecond),
		scanCommand(),
		ttlCommand("ttl", "second", second),
		typeCommand(),

		aclCommand(),
		clusterModeCommand("asking"),
		clusterCommand(),
		commandCommand(),
		configCommand(),
		infoCommand(),
		latencyCommand(),
		moduleCommand(),
		clusterModeCommand("readonly"),
		clusterModeCommand("readwrite"),
		roleCommand(),
		saveCommand(),
		sentinelCommand(),
		shutdownCommand(),
		slowlogCommand(),
		timeCommand(),
		waitCommand(),
	}, transactionCommands(), pubsubCommands())
}
