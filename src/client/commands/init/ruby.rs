//! Ruby projects: Bundler, with Rack and Rails.

use super::data;
use super::project::{Project, Stage};
use super::tree::{capture, mentions, regex, text};
use crate::args::default_file::is_file;

pub(super) fn add(project: &mut Project) {
    if !is_file("Gemfile") {
        return;
    }
    project.tool("bundle");
    project.set("RACK_ENV", "production");
    // Both settings install into the tree, where `bundle exec` finds them again.
    let location = if is_file("Gemfile.lock") {
        "deployment true"
    } else {
        "path vendor/bundle"
    };
    let set = "bundle config set --local";
    project.step(
        Stage::Install,
        &format!("{set} {location} && {set} without development:test && bundle install"),
    );
    if mentions("Gemfile.lock", " propshaft ") || mentions("Gemfile.lock", " sprockets-rails ") {
        project.step(
            Stage::Script,
            "SECRET_KEY_BASE_DUMMY=1 bundle exec rake assets:precompile",
        );
    }
    let server = if is_file("bin/rails") {
        add_rails(project);
        "rails server"
    } else if mentions("Gemfile", "puma") {
        "puma"
    } else {
        "rackup"
    };
    if is_file("config.ru") {
        project.serve(&format!("bundle exec {server} --port $PORT"));
    }
}

fn add_rails(project: &mut Project) {
    project.set("RAILS_ENV", "production");
    // Before Rails 7.1, the generated settings leave assets to another server, and log to a file.
    for name in ["RAILS_LOG_TO_STDOUT", "RAILS_SERVE_STATIC_FILES"] {
        if mentions("config/environments/production.rb", name) {
            project.set(name, "1");
        }
    }
    // Git ignores the key of the credentials, so it is not uploaded.
    let has_key = is_file("config/master.key") || is_file("config/credentials/production.key");
    let secret = if has_key {
        "RAILS_MASTER_KEY"
    } else {
        "SECRET_KEY_BASE"
    };
    project.secrets.insert(secret.to_owned());
    if mentions("config/environments/production.rb", "service = :local") {
        data::declare(project, "storage/");
    }
    if is_file("config/database.yml") {
        project.migrate("bundle exec rails db:prepare");
    }
    project.knows_databases = true;
    let section = r"(?m)^production:.*\n((?:[ #].*\n?|\n)*)";
    let production = capture(section, &text("config/database.yml")).unwrap_or_default();
    let database = regex(r#"(?m)^ +database: *["']?(\w[\w./-]*\.sqlite3?)\b"#);
    for found in database.captures_iter(&production) {
        if !project.has_database_server {
            data::declare(project, &found[1]);
        }
    }
}
