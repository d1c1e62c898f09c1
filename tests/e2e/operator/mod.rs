//! What operators do with agents, jobs and stored state.

mod copied_values;
mod debug;
mod doctor;
mod events;
mod inspection;
mod jobs;
mod lists;
mod locks;
mod operations;
mod panics;
mod stored_state;
