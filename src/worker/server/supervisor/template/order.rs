//! The order for one copy, from the message to the template until the worker has adopted the copy.

use std::fs::File;
use std::io;
use std::os::fd::{AsFd as _, BorrowedFd, OwnedFd};
use std::process::Command;
use std::sync::Arc;

use rustix::process::Pid;

use super::checks::Substitute;
use super::loaded::Template;
use crate::layout::Handler;
use crate::os::MappedWords;
use crate::os::family::Family;
use crate::os::spawn::{KEEPER_VARIABLE, LENDING_VARIABLE};
use crate::sandbox::{Home, Role, SandboxEntry};
use crate::worker::crashes::Program;
use crate::worker::handler::GroupLeader;
use crate::worker::process::memory::LoanMemory;
use crate::worker::server::shared::Context;
use crate::worker::server::supervisor::channel::Channel;
use crate::worker::server::supervisor::output::ServerOutput;
use crate::worker::server::supervisor::process::{ServerResources, SupervisedProcess, command_of};

/// The variable with the pid of the worker, which adopts the copy.
const PARENT_VARIABLE: &str = "ZHIT_PARENT";

/// The name of the order's entry that carries the rules for the copy's own sandbox.
const SANDBOX_ENTRY: &str = "sandbox";

/// The three messages on the link. The copy sends the first, the template sends the second once the worker has adopted
/// the copy, and the worker sends the third.
const FROM_COPY: &str = "c";
const FROM_TEMPLATE: &str = "t";
const GO: &[u8] = b"g";

pub(in crate::worker::server::supervisor) struct ForkRequest {
    pub(in crate::worker::server::supervisor) link: Channel,
    copy: Option<Pid>,
    is_adopted: bool,
    family: Family,
    home: Option<Arc<Home>>,
    output: ServerOutput,
    program: Program,
    memory: Option<LoanMemory>,
    kill_memory: Option<u64>,
    has_live_stacks: bool,
}

impl ForkRequest {
    /// Asks a template for a copy, which is equipped like a process that starts `program` directly.
    pub(in crate::worker::server::supervisor) fn send(
        context: &Context,
        template: &Template,
        program: &Handler,
        resources: ServerResources,
    ) -> Result<Self, String> {
        let home = template.process.leader.home();
        if home.is_some_and(|home| !home.is_in_place()) {
            return Err("has lost its private directory".to_owned());
        }
        let made = command_of(
            context,
            program,
            &resources,
            home.map_or(Role::Alone, |home| Role::CopyOf(home)),
        );
        let (command, sandbox_entry) = made.map_err(|why| format!("did not receive the fork request: {why}"))?;
        Self::send_with(template, command, sandbox_entry, resources)
            .map_err(|error| format!("did not receive the fork request: {error}"))
    }

    fn send_with(
        template: &Template,
        mut command: Command,
        sandbox_entry: Option<SandboxEntry>,
        resources: ServerResources,
    ) -> io::Result<Self> {
        let family = template.process.leader.family_of_copy(&mut command);
        command.env(PARENT_VARIABLE, std::process::id().to_string());
        let (link, their_link) = Channel::new()?;
        let (output, their_output) = ServerOutput::new(resources.has_plain_output, resources.has_output_in_errors)?;
        let (memory, memory_file) = resources.memory.unzip();
        let mut numbered = Vec::new();
        for (descriptor, substitute) in &template.replaced {
            let file = match substitute {
                Substitute::Listener => resources.listener.try_clone(),
                Substitute::Output => their_output.try_clone(),
                // One of the template's threads has closed this descriptor since it was checked.
                Substitute::Reopened if !descriptor.is_open() => continue,
                Substitute::Reopened => descriptor.open_again(),
                Substitute::Home => match &sandbox_entry {
                    Some(sandbox_entry) => File::open(sandbox_entry.home.path()).map(OwnedFd::from),
                    None => continue,
                },
            };
            numbered.push((descriptor.number.to_string(), file?));
        }
        let named = [
            (LENDING_VARIABLE, memory_file.as_ref().map(|file| file.as_fd())),
            (KEEPER_VARIABLE, sandbox_entry.as_ref().and_then(SandboxEntry::keeper)),
            (SANDBOX_ENTRY, sandbox_entry.as_ref().and_then(SandboxEntry::ruleset)),
        ];
        let mut message = Vec::new();
        for (name, value) in command.get_envs() {
            if let Some(value) = value
                && named.iter().all(|(other, _)| name != *other)
            {
                message.extend([name.as_encoded_bytes(), b"=", value.as_encoded_bytes(), b"\0"].concat());
            }
        }
        let mut files: Vec<BorrowedFd<'_>> = vec![their_link.as_fd()];
        for (number, file) in &numbered {
            message.extend([number.as_bytes(), b"\0"].concat());
            files.push(file.as_fd());
        }
        for (name, file) in named {
            let Some(file) = file else { continue };
            message.extend([name.as_bytes(), b"\0"].concat());
            files.push(file);
        }
        let channel = template.channel.as_ref().ok_or(io::ErrorKind::BrokenPipe)?;
        channel.send(&message, &files)?;
        let program = Program::of(&command, sandbox_entry.is_some());
        Ok(Self {
            link,
            copy: None,
            is_adopted: false,
            family,
            home: sandbox_entry.map(|sandbox_entry| sandbox_entry.home),
            output,
            program,
            memory,
            kill_memory: resources.kill_memory,
            has_live_stacks: resources.has_live_stacks,
        })
    }

    /// Reads the link, and returns the copy once it has become the worker's child.
    pub(in crate::worker::server::supervisor) fn copy(&mut self) -> Result<Option<Pid>, String> {
        while self.copy.is_none() || !self.is_adopted {
            match self.link.receive() {
                Ok(Some((message, sender))) if message == FROM_COPY => self.copy = Some(sender),
                Ok(Some((message, _))) if message == FROM_TEMPLATE => self.is_adopted = true,
                Ok(None) => return Ok(None),
                _ => return Err("has failed to fork".to_owned()),
            }
        }
        Ok(self.copy)
    }

    /// Turns the [copy](Self::copy) into a server.
    pub(in crate::worker::server::supervisor) fn finish(
        self,
        context: &Context,
        template: &Template,
        copy: Pid,
        group_record: MappedWords,
    ) -> Result<SupervisedProcess, String> {
        let adopt = || {
            let leader = GroupLeader::adopt(copy, self.family, group_record, self.home)?;
            let (output, memory) = (self.output, self.memory);
            let mut process = SupervisedProcess::of(
                context,
                leader,
                output,
                self.program,
                memory,
                self.kill_memory,
                self.has_live_stacks,
            )?;
            process.template_home = template.process.leader.home().cloned();
            // If the copy has ended, the next turn reports that.
            let _ = self.link.send(GO, &[]);
            Ok(process)
        };
        adopt().map_err(|error: io::Error| {
            format!("has forked a process that the worker cannot adopt, which can happen under QEMU or in another namespace: {error}")
        })
    }
}
