package display

// ShortWindow ends every warning about a change that moves the dates on which the windows of a quota begin.
const ShortWindow = "; a short window can then give all included units again"

// StaysRevoked ends the sentence about a revoked API key that an import or a restore leaves out.
const StaysRevoked = " stays revoked; only rlserver clients set adds it again"
