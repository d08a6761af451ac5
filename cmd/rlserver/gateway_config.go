package main

import "fmt"

// validateGateway reports everything that is wrong with the settings of a
// gateway, and reads its secret or its certificate.
func (c *clusterConfig) validateGateway() []error {
	errs := append(c.validateShared(), c.readCertificates()...)
	for _, f := range []struct {
		name string
		set  bool
	}{
		{"cluster-secret-file", c.secretFile != ""},
		{"peers", c.peers != ""},
		{"bootstrap-expect", c.bootstrapExpect != 0},
		{"redirect", c.redirect},
	} {
		if f.set {
			errs = append(errs, fmt.Errorf("--%s is not for --role gateway: a gateway is no member, founds nothing, and asks owners itself", f.name))
		}
	}
	if c.join == "" {
		errs = append(errs, fmt.Errorf("--role gateway needs --join with the bus of one member or more"))
	}
	switch {
	case c.busCert != "":
		return errs
	case c.gatewayFile == "":
		return append(errs, fmt.Errorf("--role gateway needs --gateway-secret-file, with the same secret as the members' own, or --bus-cert"))
	}
	var err error
	if c.gatewaySecret, err = c.busSecret("gateway-secret-file", c.gatewayFile); err != nil {
		errs = append(errs, err)
	}
	return errs
}
