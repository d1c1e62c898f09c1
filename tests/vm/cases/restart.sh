# shellcheck shell=bash source-path=SCRIPTDIR
# Restarts of the agent and of the engine.
. "$(dirname "$0")/../lib.sh"
. "$(dirname "$0")/../tasks.sh"

start_tasks
allocations=$(allocations)
all=$(processes docker bridge exec raw_exec)
outside=$(processes exec raw_exec)

say 'systemctl restart tumen'
systemctl restart tumen
await tasks_serve
tasks_log restarted
same 'the processes' "$all" "$(processes docker bridge exec raw_exec)"

say 'systemd starts a killed agent again'
systemctl kill --kill-whom=main --signal=KILL tumen
await prints '^1$' systemctl show -P NRestarts tumen
await tasks_serve
tasks_log killed
same 'the processes' "$all" "$(processes docker bridge exec raw_exec)"

say 'systemctl restart docker'
agent=$(systemctl show -P MainPID tumen)
systemctl restart docker
await tasks_serve
tasks_log engine
same 'the processes outside of containers' "$outside" "$(processes exec raw_exec)"
same 'the agent' "$agent" "$(systemctl show -P MainPID tumen)"
same 'the allocations' "$allocations" "$(allocations)"

say 'stop'
stop_tasks
