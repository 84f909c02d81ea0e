//! Ruby projects: Bundler, with Rack and Rails.

use super::data;
use super::project::{Project, Stage};
use super::tree::{file_contains, first_capture, read_or_empty, regex};
use crate::args::default_file::is_file;

pub(super) fn configure_project(project: &mut Project) {
    if !is_file("Gemfile") {
        return;
    }
    project.require_tool("bundle");
    project.set_variable("RACK_ENV", "production");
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
    if file_contains("Gemfile.lock", " propshaft ")
        || file_contains("Gemfile.lock", " sprockets-rails ")
    {
        project.step(
            Stage::Script,
            "SECRET_KEY_BASE_DUMMY=1 bundle exec rake assets:precompile",
        );
    }
    let server = if is_file("bin/rails") {
        add_rails(project);
        "rails server"
    } else if file_contains("Gemfile", "puma") {
        "puma"
    } else {
        "rackup"
    };
    if is_file("config.ru") {
        project.add_web_server(&format!("bundle exec {server} --port $PORT"));
    }
}

fn add_rails(project: &mut Project) {
    project.set_variable("RAILS_ENV", "production");
    // Before Rails 7.1, the generated settings leave assets to another server, and log to a file.
    for name in ["RAILS_LOG_TO_STDOUT", "RAILS_SERVE_STATIC_FILES"] {
        if file_contains("config/environments/production.rb", name) {
            project.set_variable(name, "1");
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
    if file_contains("config/environments/production.rb", "service = :local") {
        data::declare_data_path(project, "storage/");
    }
    if is_file("config/database.yml") {
        project.add_migration_job("bundle exec rails db:prepare");
    }
    project.knows_databases = true;
    let section = r"(?m)^production:.*\n((?:[ #].*\n?|\n)*)";
    let production =
        first_capture(section, &read_or_empty("config/database.yml")).unwrap_or_default();
    let database = regex(r#"(?m)^ +database: *["']?(\w[\w./-]*\.sqlite3?)\b"#);
    for found in database.captures_iter(&production) {
        if !project.has_database_server {
            data::declare_data_path(project, &found[1]);
        }
    }
}
