// Package yamldoc parses YAML or JSON documents into trees of mappings, lists
// and scalars. A tree has line numbers. Aliases and merge keys are replaced by
// their values, so its readers need no special cases for them.
//
// A change needs a test case, and must pass the fuzz targets.
package yamldoc
