package httpapi

// setKeyHeader reads the parameter api_key. No error quotes a value that may be a key.
func (q *query) setKeyHeader(value string) error {
	from, ok := parseSource(value)
	switch {
	case !ok || from.header == "":
		return invalidf("api_key must be header:NAME, such as header:X-Api-Key")
	case from.header == "Authorization":
		return invalidf("api_key cannot be header:Authorization, which holds the proxy's own password; " +
			"let the proxy copy the visitor's Authorization to another header, such as X-Api-Key")
	}
	q.keyHeader = from.header
	return nil
}

// checkKeyHeader refuses a second use of the header that holds the API key. Other values appear in
// bucket keys, logs and error messages.
func (q *query) checkKeyHeader() error {
	var other string
	switch q.keyHeader {
	case "":
		return nil
	case q.client.header:
		other = "client"
	case q.tier.header:
		other = "tier"
	case q.addressHeader:
		other = "address"
	case forwardedFor, forwardedHost, forwardedMethod, forwardedURI:
		other = "forward-auth itself"
	}
	for _, attr := range q.attrs {
		if attr.header == q.keyHeader {
			other = quote("attr." + attr.name)
		}
	}
	if other == "" {
		return nil
	}
	return invalidf("api_key and %s cannot both read the header %s, because the key would be stored and shown in clear",
		other, q.keyHeader)
}
