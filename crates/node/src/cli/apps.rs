//! `app add | list | remove | new-token`.
//!
//! These call the daemon if one runs. Otherwise they open the queue store under the home's lock.

use overlane_daemon::api::{
    AddAppRequest, ApiError, AppChanged, AppNameRequest, AppsReport, ByteSize, Call,
    operations as op,
};
use overlane_node::delivery::Apps;
use overlane_node::home::{Home, Sources};

use super::args::App;
use super::depths;
use super::output::{Done, Failure, Output, Text, names};
use super::request::send_if_running;

pub(super) fn app(home: &Home, args: App, output: &Output) -> Result<Done, Failure> {
    let (changed, verb) = match args {
        App::List => return list(home, output),
        App::Add {
            name,
            allow,
            groups,
            messages,
            outbox_max_bytes,
            queue_max_bytes,
            reset,
        } => {
            let mut request = AddAppRequest::default();
            request.name = name;
            request.allow = allow;
            request.groups = groups;
            request.messages = messages.then_some(true);
            request.reset = reset;
            request.outbox_max_bytes = outbox_max_bytes.map(ByteSize::Bytes);
            request.queue_max_bytes = queue_max_bytes.map(ByteSize::Bytes);
            let changed = change(home, op::ADD_APP.with(&request), async |apps| {
                let contacts = names::load(home)?.list();
                let known: Vec<_> = home.neighbours().iter().map(|it| it.did).collect();
                let resolve = |peer: &str| {
                    contacts.refuse_published(peer)?;
                    let found = contacts.resolve(peer, known.iter().copied());
                    found.map(|it| it.did).map_err(ApiError::from)
                };
                Ok(request.apply(apps, resolve).await?)
            })?;
            let verb = changed.token.as_ref().map_or("updated", |_| "added");
            (changed, verb)
        }
        App::Remove { name } => {
            let call = op::REMOVE_APP.with(&AppNameRequest { name: name.clone() });
            let changed = change(home, call, async |apps| {
                apps.remove(&name).await?;
                Ok(AppChanged::new(&name, None))
            })?;
            (changed, "removed")
        }
        App::NewToken { name } => {
            let call = op::REPLACE_APP_TOKEN.with(&AppNameRequest { name: name.clone() });
            let changed = change(home, call, async |apps| {
                let token = apps.replace_token(&name).await?;
                Ok(AppChanged::new(&name, Some(token.as_str())))
            })?;
            (changed, "replaced the token of")
        }
    };
    output.answer(&changed, |it| describe(it, verb))?;
    Ok(Done::Yes)
}

fn change(
    home: &Home,
    call: Call<AppChanged>,
    without_daemon: impl AsyncFnOnce(&Apps) -> Result<AppChanged, Failure>,
) -> Result<AppChanged, Failure> {
    if let Some(changed) = send_if_running(home, call)? {
        return Ok(changed);
    }
    home.require_account()?;
    super::standby::refresh_files(home)?;
    let settings = home.settings(&Sources::of_process())?;
    let apps = super::keys::unlocked(home)?.apps(settings.config.queues)?;
    // The store blocks, which PostgreSQL's client cannot do inside a runtime. Nothing else waits.
    let done = futures_util::FutureExt::now_or_never(without_daemon(&apps));
    done.unwrap_or_else(|| Err(ApiError::Stopping.into()))
}

fn senders(allow: &[String]) -> String {
    match allow {
        [] => "any node".to_owned(),
        allow => depths::list(allow.iter().cloned(), ", "),
    }
}

fn describe_groups(text: &mut Text, groups: &[String], messages: Option<bool>) {
    for group in groups {
        text.field("group", group);
    }
    if messages == Some(false) {
        text.field("messages", "its token cannot send any");
    }
}

fn describe_subscriptions(text: &mut Text, outside: &[String]) {
    for name in outside {
        let note = format!(
            "{name} still feeds it from outside its groups; `group unsubscribe {name}` ends that"
        );
        text.field("posts", note);
    }
}

fn describe(changed: &AppChanged, verb: &str) -> Text {
    let mut text = Text::new(format_args!("{verb} the application {}", changed.name));
    if let Some(allow) = &changed.allow {
        text.field("senders", senders(allow));
    }
    describe_groups(&mut text, &changed.groups, changed.messages);
    describe_subscriptions(&mut text, &changed.outside_subscriptions);
    if let Some(token) = &changed.token {
        text.field("token", token)
            .line("Save the token: it is not shown again. HTTP clients send it as `Authorization: Bearer TOKEN`.");
    }
    text
}

fn list(home: &Home, output: &Output) -> Result<Done, Failure> {
    let running = send_if_running(home, op::LIST_APPS)?;
    let report: AppsReport = match running {
        Some(report) => report,
        None => depths::of_stopped(home)?.map_or_else(AppsReport::default, |it| it.apps.into()),
    };
    output.answer(&report, |report| {
        let mut text = Text::default();
        for app in &report.apps {
            let (outbox, queue) = depths::of_app(app);
            text.line(&app.name)
                .field("outbox", outbox)
                .field("queue", queue)
                .field("senders", senders(&app.allow));
            describe_groups(&mut text, &app.groups, app.messages);
            describe_subscriptions(&mut text, &app.outside_subscriptions);
            if app.refused > 0 {
                text.field(
                    "refused",
                    format_args!("{} from other senders", app.refused),
                );
            }
        }
        if report.apps.is_empty() {
            let overlane = &output.overlane;
            text.line(format_args!(
                "no applications; add one: {overlane} app add NAME"
            ));
        }
        text
    })?;
    Ok(Done::Yes)
}
