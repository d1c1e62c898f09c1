# shellcheck shell=bash source-path=SCRIPTDIR
# An upgrade of the package from the last release, under running tasks.
. "$(dirname "$0")/../lib.sh"
. "$(dirname "$0")/../tasks.sh"

dpkg --install /opt/tumen/released.deb
echo '# A change of the operator' >>/etc/tumen.d/tumen.hcl
start_tasks
allocations=$(allocations)
all=$(processes docker bridge exec raw_exec)

say 'upgrade'
dpkg --force-confold --install /opt/tumen/tumen.deb
runs_installed_program() { [ "/proc/$(systemctl show -P MainPID tumen)/exe" -ef /usr/bin/tumen ]; }
await runs_installed_program
prints 'A change of the operator' cat /etc/tumen.d/tumen.hcl
await tasks_serve
tasks_log upgraded
same 'the processes' "$all" "$(processes docker bridge exec raw_exec)"

say 'the new agent controls the tasks of the old one'
for group in docker exec raw_exec; do
  prints '^inside$' tumen alloc exec -i=false -t=false "$(running "$group")" /bin/echo inside
done
for group in bridge exec; do
  before=$(processes "$group")
  tumen alloc restart "$(running "$group")"
  await test ! -e "/proc/$before"
done
await tasks_serve
same 'the allocations' "$allocations" "$(allocations)"

say 'stop'
stop_tasks
