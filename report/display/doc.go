// Package display formats names, numbers and policies for operators.
//
// A change needs a row in TestNumbers.
package display
