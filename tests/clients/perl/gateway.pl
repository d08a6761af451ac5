# Asks for a decision for each key on standard input. Takes a gateway's address and a login.
use strict;
use warnings;
use Redis;

my ($gateway, $user, $password) = @ARGV;
my ($redis, $allow) = (undef, 'RL.ALLOW');
$| = 1;

while (my $key = <STDIN>) {
    chomp $key;
    eval {
        unless ($redis) {
            $redis = Redis->new(server => $gateway, cnx_timeout => 0.2, read_timeout => 0.2, write_timeout => 0.2);
            $redis->auth($user, $password);
        }
        my ($allowed) = $redis->$allow($key, 10, '1d');
        print "allowed $allowed\n";
    } or do {
        print 'error ', $@ =~ s/\n/ /gr, "\n";
        undef $redis; # the next call connects again
    };
}
