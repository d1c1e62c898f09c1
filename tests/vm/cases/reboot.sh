# shellcheck shell=bash source-path=SCRIPTDIR
# After a reboot, all tasks run again, with their secrets and networks.
. "$(dirname "$0")/../lib.sh"
. "$(dirname "$0")/../tasks.sh"

if ! rebooted; then
  start_tasks
  api nodes '.[].ID' >node
  say 'reboot'
  reboot_machine
fi

same 'what held up the shutdown' '' \
  "$(journalctl --boot -1 -o cat _PID=1 | grep -E 'timed out|Failed unmounting' || true)"
await tasks_serve
tasks_log rebooted
same 'the node' "$(cat node)" "$(api nodes '.[].ID')"
same 'restarts of the agent' 0 "$(systemctl show -P NRestarts tumen)"

say 'stop'
stop_tasks
