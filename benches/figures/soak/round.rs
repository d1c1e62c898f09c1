//! One round of work, from an empty cluster to an empty cluster. Each step awaits its effect, and one
//! that fails ends the soak.

use std::thread;
use std::time::{Duration, Instant};

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use rustix::process::Signal;
use serde_json::{Value, json};

use super::jobs::{self, Service, TASK};
use super::testnet::{CLIENTS, NAMES, RESTARTED, SERVERS, Testnet, has_ended, text};
use super::usage::Sample;
use super::{Tally, traffic, until_true};
use crate::{Result, http};

/// The traffic of a round comes in so many bursts, one in each [`PACE`], which keeps the load light.
const BURSTS: usize = 10;
const PACE: Duration = Duration::from_secs(1);
const REQUESTS_PER_BURST: usize = 5;

pub(super) struct Round<'a> {
    /// 0 is the warm-up, which does everything that other rounds do in turns.
    number: usize,
    net: &'a mut Testnet,
    tally: &'a mut Tally,
    services: Vec<Service>,
}

impl<'a> Round<'a> {
    pub(super) fn new(number: usize, net: &'a mut Testnet, tally: &'a mut Tally) -> Self {
        Self {
            services: Service::all(number, net.docker.as_ref()),
            number,
            net,
            tally,
        }
    }

    /// Returns a sample of the time when everything ran.
    pub(super) fn run(mut self) -> Result<Sample> {
        self.set_variables("first")?;
        self.deploy(0)?;
        self.restart_agent()?;
        self.deploy(1)?;
        self.dispatch()?;
        self.restart_tasks()?;
        self.set_variables("second")?;
        self.await_templates("second")?;
        self.exec()?;
        let busy = self.traffic("second")?;
        self.stop()?;
        self.net.lead(0)?;
        self.tally.add("rounds", 1);
        Ok(busy)
    }

    /// Whether it is the turn of one of `count` things.
    fn is_turn(&self, index: usize, count: usize) -> bool {
        self.number == 0 || self.number % count == index
    }

    fn set_variables(&mut self, value: &str) -> Result<()> {
        for service in &self.services {
            let path = format!("/v1/var/{}", service.variable());
            http::put(
                self.net.api(),
                &path,
                &json!({ "Items": { "value": value } }),
            )?;
        }
        Ok(())
    }

    /// Registers all services, or updates the one whose turn it is.
    fn deploy(&mut self, version: u64) -> Result<()> {
        let count = self.services.len();
        let chosen = (0..count).filter(|index| version == 0 || self.is_turn(*index, count));
        let chosen = Vec::from_iter(chosen.map(|index| &self.services[index]));
        for service in &chosen {
            http::put(
                self.net.any_api(self.number),
                "/v1/jobs",
                &service.job(version),
            )?;
        }
        for service in &chosen {
            let path = format!("/v1/job/{}/deployments", service.id);
            let is_done = |d: &Value| d["JobVersion"] == version && d["Status"] == "successful";
            let done = http::wait(self.net.api(), &path, |all| all.iter().any(is_done));
            done.map_err(|error| format!("{error}\n{}", self.events(&service.id)))?;
        }
        let what = if version == 0 {
            "deployments of new jobs"
        } else {
            "rolling updates"
        };
        self.tally.add(what, chosen.len());
        self.own_allocs()
    }

    /// What has happened to the tasks of a job, for an error.
    fn events(&self, job: &str) -> String {
        let allocs = self.net.list(&format!("/v1/job/{job}/allocations"));
        let states = allocs
            .iter()
            .flatten()
            .filter_map(|a| a["TaskStates"].as_object());
        let events = states
            .flatten()
            .filter_map(|(_, state)| state["Events"].as_array());
        events
            .flatten()
            .map(|event| format!("{}\n", event["DisplayMessage"]))
            .collect()
    }

    fn own_allocs(&mut self) -> Result<()> {
        for alloc in self.net.list("/v1/allocations")? {
            self.net.machine.own_alloc(text(&alloc["ID"])?);
        }
        self.net.machine.own_containers()
    }

    /// The allocations of a service, when all of them run.
    fn running(&self, service: &Service) -> Result<Vec<Value>> {
        let runs = |alloc: &Value| {
            alloc["DesiredStatus"] == "run" && alloc["TaskStates"][TASK]["State"] == "running"
        };
        let path = format!("/v1/job/{}/allocations", service.id);
        let all_run = |all: &[Value]| all.iter().filter(|alloc| runs(alloc)).count() == CLIENTS;
        let all = http::wait(self.net.api(), &path, all_run)?;
        Ok(all.into_iter().filter(runs).collect())
    }

    /// Restarts a server or a client, and lets another server lead for the rest of the round.
    fn restart_agent(&mut self) -> Result<()> {
        let signal = [Signal::TERM, Signal::KILL][self.number / 2 % 2];
        for (turn, index) in RESTARTED.into_iter().enumerate() {
            if self.is_turn(turn, RESTARTED.len()) {
                self.net.restart(index, signal)?;
                let what = if index < SERVERS {
                    "restarts of a server"
                } else {
                    "restarts of a client"
                };
                self.tally.add(what, 1);
            }
        }
        if self.is_turn(0, 2) {
            self.net.lead(1)?;
            self.tally.add("changes of the leader", 2);
        }
        Ok(())
    }

    /// Dispatches a job that succeeds and one that fails, for each driver.
    fn dispatch(&mut self) -> Result<()> {
        let (api, docker) = (self.net.api(), self.net.docker.as_ref());
        let mut children = Vec::new();
        for driver in jobs::drivers(docker) {
            let id = format!("batch-{driver}-{}", self.number);
            http::put(api, "/v1/jobs", &jobs::batch(&id, driver, docker))?;
            for (code, status) in [("0", "complete"), ("3", "failed")] {
                let payload = json!({ "Payload": BASE64_STANDARD.encode(code) });
                let child = http::put(api, &format!("/v1/job/{id}/dispatch"), &payload)?.body;
                children.push((text(&child["DispatchedJobID"])?.replace('/', "%2F"), status));
            }
        }
        for (child, status) in &children {
            let path = format!("/v1/job/{child}/allocations");
            let allocs = http::wait(api, &path, |all| all.iter().any(has_ended))?;
            if allocs[0]["ClientStatus"] != *status {
                return Err(format!("{child} is not {status}:\n{}", self.events(child)).into());
            }
        }
        self.tally
            .add("dispatches, half of which must fail", children.len());
        self.own_allocs()
    }

    /// Restarts the task of the service whose turn it is, on each client.
    fn restart_tasks(&mut self) -> Result<()> {
        let count = self.services.len();
        for index in 0..count {
            if !self.is_turn((index + 1) % count, count) {
                continue;
            }
            for alloc in self.running(&self.services[index])? {
                let (api, id) = (self.net.api(), text(&alloc["ID"])?);
                let path = format!("/v1/client/allocation/{id}/restart");
                http::send(api, "PUT", &path, &json!({ "TaskName": TASK }).to_string())?;
                let before = alloc["TaskStates"][TASK]["Restarts"].as_u64();
                until_true("a restarted task", || {
                    let alloc = http::get(api, &format!("/v1/allocation/{id}"))?.body;
                    let state = &alloc["TaskStates"][TASK];
                    Ok(state["Restarts"].as_u64() > before && state["State"] == "running")
                })?;
                self.tally.add("restarts of tasks", 1);
            }
        }
        self.own_allocs()
    }

    fn await_templates(&mut self, value: &str) -> Result<()> {
        for service in &self.services {
            for alloc in self.running(service)? {
                let id = text(&alloc["ID"])?;
                let path = format!("/v1/client/fs/cat/{id}?path={TASK}/local/index.html");
                until_true("a template that is rendered again", || {
                    Ok(http::text(self.net.api(), &path)? == value)
                })?;
                self.tally.add("templates rendered again", 1);
            }
            let path = format!("/v1/job/{}/allocations", service.id);
            http::wait(self.net.api(), &path, |all| {
                let current = all.iter().filter(|alloc| alloc["DesiredStatus"] == "run");
                current
                    .into_iter()
                    .all(|alloc| service.has_reacted(&alloc["TaskStates"][TASK]))
            })?;
        }
        Ok(())
    }

    fn exec(&mut self) -> Result<()> {
        for (turn, service) in self.services.iter().enumerate() {
            for alloc in self.running(service)? {
                let (api, id) = (self.net.any_api(self.number + turn), text(&alloc["ID"])?);
                traffic::exec(self.net.command(api), id)?;
                traffic::abandon_exec(self.net.command(api), id)?;
                self.tally.add("`alloc exec`, half of them abandoned", 2);
            }
        }
        Ok(())
    }

    /// Sends requests through the ingress, and opens and drops streams at all agents.
    fn traffic(&mut self, page: &str) -> Result<Sample> {
        let mut allocs = Vec::new();
        for service in &self.services {
            allocs.extend(self.running(service)?);
        }
        let routed = self.services.iter().filter(|service| !service.is_bridged);
        let hosts = Vec::from_iter(routed.map(Service::host));
        let ingress = self.net.ingress();
        for host in &hosts {
            until_true(&format!("all instances of {host}"), || {
                (0..2 * CLIENTS).try_for_each(|_| traffic::visit(ingress, host, page))?;
                Ok(true)
            })?;
        }
        let mut busy = None;
        for burst in 0..BURSTS {
            let began = Instant::now();
            for host in &hosts {
                (0..REQUESTS_PER_BURST).try_for_each(|_| traffic::visit(ingress, host, page))?;
                self.tally
                    .add("requests through the ingress", REQUESTS_PER_BURST);
            }
            let api = self.net.any_api(burst % NAMES.len());
            let alloc = text(&allocs[(self.number + burst) % allocs.len()]["ID"])?;
            let streams = [
                ("log streams", traffic::follow_logs(api, alloc)?),
                ("event streams", traffic::follow_events(api)?),
                ("blocking queries", traffic::block(api)?),
            ];
            if burst == 0 {
                busy = Some(Sample::take(self.net)?);
            }
            thread::sleep(PACE.saturating_sub(began.elapsed()));
            for (what, streams) in streams {
                self.tally.add(what, streams.len());
            }
        }
        Ok(busy.ok_or("a round without traffic")?)
    }

    /// Every other round stops its services first; the others purge them while they run.
    fn stop(&mut self) -> Result<()> {
        if self.is_turn(1, 2) {
            for service in &self.services {
                http::delete(self.net.api(), &format!("/v1/job/{}", service.id))?;
            }
            http::wait(self.net.api(), "/v1/allocations", |all| {
                all.iter().all(has_ended)
            })?;
        }
        self.tally
            .add("allocations", self.net.list("/v1/allocations")?.len());
        self.tally
            .add("jobs purged", self.net.list("/v1/jobs")?.len());
        self.net.clear()
    }
}
