// Package cpucache holds what the packages that preload buckets into the CPU cache must agree on.
package cpucache

// Batch is the most commands, keys or slots that are preloaded together. Each preloading waits for memory several
// times, however few keys it has, and a node in a cluster owns only a part of a pipeline's keys.
const Batch = 64
