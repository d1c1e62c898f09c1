# shellcheck shell=bash source-path=SCRIPTDIR
# The tour of the README.
. "$(dirname "$0")/../lib.sh"

use_both_cores # one is too small for three instances
install_package
SLOWDOWN=15 /opt/tumen/tests/workshop.sh /usr/bin/tumen
