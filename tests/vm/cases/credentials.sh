# shellcheck shell=bash source-path=SCRIPTDIR
# The service finds the files in root's home directory, although systemd does not set HOME for it.
. "$(dirname "$0")/../lib.sh"

say 'a private registry'
image=127.0.0.1:5000/private:1
perl -e 'print "me:", crypt("secret", q($2b$04$) . "." x 22), "\n"' >htpasswd
cat >registry.yml <<YAML
version: 0.1
storage: {filesystem: {rootdirectory: $PWD/registry}}
http: {addr: "127.0.0.1:5000"}
auth: {htpasswd: {realm: test, path: $PWD/htpasswd}}
YAML
systemd-run --quiet --setenv OTEL_TRACES_EXPORTER=none docker-registry serve "$PWD/registry.yml"
await curl -fsS -u me:secret http://127.0.0.1:5000/v2/
log_in() { docker login --username me --password-stdin 127.0.0.1:5000 <<<secret; }
log_in
docker tag local/busybox:1 "$image"
docker push --quiet "$image"
docker rmi "$image"
docker logout 127.0.0.1:5000

configure raw_exec <<'HCL'
plugin "raw_exec" {
  config { enabled = true }
}
HCL
start_service
run_once() { # JOB, with the body of its task on stdin
  submit <<HCL
job "$1" {
  type = "batch"
  group "g" {
    restart { attempts = 0 }
    reschedule { attempts = 0 }
    task "t" {
      $(cat)
    }
  }
}
HCL
}
pull() { # JOB
  run_once "$1" <<HCL
driver = "docker"
config {
  image = "$image"
  args  = ["echo", "pulled"]
}
HCL
}

say 'without docker login'
pull anonymous
await job_is anonymous failed
prints 'credentials|unauthorized|denied' api job/anonymous/allocations '.[0].TaskStates.t.Events[].DisplayMessage'

say 'with docker login'
log_in
pull known
await job_is known complete
await prints '^pulled$' logs_of known t

say "Git over ssh to a host in root's known_hosts"
ssh-keygen -q -t ed25519 -N '' -f key
cat key.pub >>/etc/ssh/authorized_keys
install -d -m 700 /root/.ssh
echo "127.0.0.1 $(cat /etc/ssh/ssh_host_ed25519_key.pub)" >/root/.ssh/known_hosts
runuser -l user -c 'git init -q site && cd site && echo cloned >file && git add file &&
  git -c user.name=user -c user.email=user@guest commit -q -m first'
run_once clone <<HCL
driver = "exec"
artifact {
  source      = "git::ssh://user@127.0.0.1/home/user/site"
  destination = "local/site"
  options { sshkey = "$(base64 -w 0 key)" }
}
config {
  command = "/bin/cat"
  args    = ["local/site/file"]
}
HCL
await job_is clone complete
await prints '^cloned$' logs_of clone t

say "a task of the agent's user"
run_once home <<'HCL'
driver = "raw_exec"
config {
  command = "/usr/bin/printenv"
  args    = ["HOME"]
}
HCL
await job_is home 'complete|failed'
await prints '^/root$' logs_of home t
