# shellcheck shell=bash source-path=SCRIPTDIR
# The tour of the README.
. "$(dirname "$0")/../lib.sh"

install_package
SLOWDOWN=15 /opt/tumen/tests/workshop.sh /usr/bin/tumen
