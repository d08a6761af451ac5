// Package config reads and validates the settings of a node, and the passwords,
// secrets and certificates that they name.
//
// Each setting is a flag, an environment variable (RLSERVER_ and the name in capitals)
// and a line `name value` in the --config file. A flag overrides the environment, which
// overrides the file. The first mistake in the command line's syntax ends the reading.
// [Config.Load] and [ParseEmbedded] report all other mistakes at once.
//
// Three things can change while the node runs: the settings that [Config.Tune] accepts, the
// [Users], and each [Certificate].
// This package is not part of the API, and may change in any release.
package config
