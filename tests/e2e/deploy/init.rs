//! `aurora init`: the files that it writes, and deploys of them.

use super::command_line::{run, scheduler};
use super::plans::{assert_has, read, started};
use aurora_harness::world::{AURORA, World, role, text};
use aurora_testkit::{require_program, require_root};
use std::fs;
use std::process::Command;

type Files<'a> = &'a [(&'a str, &'a str)];

const SQLITE: &str = "SQLite format 3\0";

fn write(world: &World, directory: &str, files: Files<'_>) {
    for (name, text) in files {
        let path = world.path(directory).join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }
}

/// Runs a script in a project, with the program as `$0`. Checks its success, and returns both outputs.
#[track_caller]
fn shell(world: &World, directory: &str, script: &str) -> String {
    let mut command = Command::new("sh");
    command.args(["-ec", script, AURORA]);
    command
        .env("AURORA_CONFIG_ROOT", &world.dir)
        .env("GIT_CEILING_DIRECTORIES", &world.dir)
        .env("HOME", &world.dir)
        .env("LOGNAME", role());
    let output = command.current_dir(world.path(directory)).output().unwrap();
    assert!(output.status.success(), "{script}: {}", text(&output));
    text(&output)
}

/// Runs `aurora init` in a new directory with these files. Returns its output and the job file.
#[track_caller]
fn init(world: &World, directory: &str, files: Files<'_>) -> String {
    write(world, directory, files);
    shell(world, directory, "\"$0\" init; cat *.aurora")
}

/// Checks the result for each project. It must not have a text that starts with `!`.
#[track_caller]
fn check(name: &str, cases: &[(Files<'_>, &[&str])]) {
    let world = World::new(name);
    for (index, (files, expected)) in cases.iter().enumerate() {
        let output = init(&world, &format!("case{index}"), files);
        for text in *expected {
            match text.strip_prefix('!') {
                Some(absent) => assert!(!output.contains(absent), "{absent} in {output}"),
                None => assert_has(&output, &[text]),
            }
        }
    }
}

#[test]
fn init_writes_a_valid_file_and_overwrites_nothing() {
    let world = World::new("init");
    for (name, text) in [
        (
            "Procfile",
            "\u{feff}web: gunicorn 'app:make()'\r\n# note\r\nrelease: python migrate.py\r\n",
        ),
        ("requirements.txt", "-r base.txt\n"),
        ("base.txt", "gunicorn\n"),
        ("package.json", r#"{"dependencies": {"a": "1"}}"#),
        (".env", "TOKEN=hush\nPORT=3000\n"),
        (".auroraignore", "own"),
    ] {
        fs::write(world.path(name), text).unwrap();
    }
    let file = run(&world, "init && cat *.aurora", 0);
    assert_has(
        &file,
        &[
            "inputs=['requirements.txt', 'base.txt']),\n    Build('npm rebuild'),",
            "Cannot check whether the job names and ports are free",
            "-TOKEN'),",
            "'PYTHONUNBUFFERED': '1'",
            "env=dict(env, NODE_ENV='production')",
            "[\n  app(name='release', command",
        ],
    );
    assert!(!file.contains("hush") && !file.contains("'PORT'"), "{file}");
    assert!(!file.contains("--threads"), "{file}");
    assert_has(
        &read(&world, ".auroraignore"),
        &[".env\n", "\n.venv\n", "\nnode_modules\nown"],
    );
    assert_has(&run(&world, "init", 4), &["already exists"]);
    assert_has(
        &run(
            &world,
            &format!("job inspect {}/test/web *.aurora", role()),
            0,
        ),
        &["app:make()"],
    );
}

#[test]
fn init_infers_the_build() {
    let world = World::new("init-builds");
    let package = ("package.json", r#"{"scripts": {"build": "tsc"}}"#);
    let lock = ("package-lock.json", r#"{"packages": {"": {}, "a": {}}}"#);
    let member = |text| ("a/package.json", text);
    let cases: &[(Files<'_>, &str)] = &[
        (
            &[package, lock, member("{}"), (".npmrc", "")],
            "'package.json', 'a/package.json', '.npmrc']",
        ),
        (
            &[package, lock, member(r#"{"scripts": {"prepare": "tsc"}}"#)],
            "Build('npm ci'),",
        ),
        (
            &[
                package,
                lock,
                member(r#"{"dependencies": {"b": "file:b.tgz"}}"#),
            ],
            "Build('npm ci'),",
        ),
        (
            &[package, ("pnpm-lock.yaml", "")],
            "Build('pnpm run build')",
        ),
        (
            &[package, ("yarn.lock", "")],
            "yarn install --frozen-lockfile",
        ),
        (
            &[package, ("yarn.lock", "__metadata:")],
            "yarn install --immutable",
        ),
        (&[("requirements.txt", "-e .")], "-r requirements.txt'),"),
        (
            &[("uv.lock", ""), ("requirements.txt", "")],
            "uv sync --locked",
        ),
        (&[("uv.lock", ""), ("manage.py", "")], "No STATIC_ROOT"),
        (
            &[("Gemfile", "gem 'puma'"), ("config.ru", "")],
            "bundle exec puma",
        ),
        (&[("composer.json", "{}"), package], "composer install"),
        (
            &[
                ("go.mod", "module a.test/shop/v2"),
                ("main.go", "\nfunc main()"),
            ],
            "command='bin/shop'",
        ),
        (&[("pom.xml", "")], "does not use pom.xml"),
    ];
    for (index, (files, expected)) in cases.iter().enumerate() {
        assert_has(&init(&world, &format!("case{index}"), files), &[expected]);
    }
}

#[test]
fn init_avoids_deployed_names() {
    let world = scheduler("init-names");
    let file =
        "application = 'shop'\njobs = [Job(name='web', cron_schedule='0 3 1 1 *', command='true')]";
    fs::write(world.path("first.aurora"), file).unwrap();
    run(&world, "deploy", 0);
    let files = [("Procfile", "web: true")];
    assert_has(&init(&world, "blog", &files), &["name='blog-web'"]);
    assert_has(
        &init(&world, "shop", &files),
        &["application = 'shop-2'", "name='shop-2-web'"],
    );
    for (name, value) in [("first", "KEY=1"), ("second", "KEY=2")] {
        fs::write(world.path(name), value).unwrap();
    }
    run(&world, "secret import --prefix wiki- first", 0);
    assert_has(&init(&world, "wiki", &files), &["application = 'wiki-2'"]);
    assert_has(
        &run(&world, "secret import --prefix wiki- second", 6),
        &["other values for wiki-KEY"],
    );
}

#[test]
fn directory_that_many_projects_have_does_not_name_the_application() {
    let world = scheduler("init-common-names");
    let output = init(&world, "shop/backend", &[("Procfile", "web: true")]);
    assert_has(&output, &["application = 'shop-backend'"]);
    let job = "jobs = [Job(name='web', cron_schedule='0 3 1 1 *', command='true')]";
    for (directory, name, first_line, warns) in [
        ("blog/deploy", "app.aurora", "", true),
        ("blog/deploy", "app.aurora", "application = 'blog'", false),
        ("wiki/deploy", "wiki.aurora", "", false),
        ("blog", "app.aurora", "", false),
    ] {
        write(
            &world,
            directory,
            &[(name, &format!("{first_line}\n{job}"))],
        );
        let plan = shell(&world, directory, "\"$0\" deploy --dry-run");
        assert_eq!(plan.contains("after its directory"), warns, "{plan}");
    }
}

#[test]
fn init_knows_the_servers_of_node() {
    let package = |json| ("package.json", json);
    let vite = package(r#"{"scripts": {"build": "vite build", "start": "vite"}}"#);
    let nuxt = package(r#"{"dependencies": {"nuxt": "4"}}"#);
    let svelte = package(r#"{"devDependencies": {"@sveltejs/adapter-node": "5"}}"#);
    let nest = package(r#"{"scripts": {"start": "nest start", "start:prod": "node dist"}}"#);
    check(
        "init-node",
        &[
            (
                &[vite, ("index.html", "")],
                &["sirv dist --single", "!npm start"],
            ),
            (&[nuxt], &["command='node .output/server/index.mjs'"]),
            (
                &[svelte],
                &["command='node build'", "env={'NODE_ENV': 'production'}"],
            ),
            (
                &[nest],
                &["command='npm run start:prod'", "!development server"],
            ),
            (
                &[package(
                    r#"{"scripts": {"build": "npx @11ty/eleventy", "start": "npx @11ty/eleventy --serve --quiet"}}"#,
                )],
                &["sirv _site", "!npm start"],
            ),
            (
                &[package(
                    r#"{"scripts": {"build": "parcel build", "start": "parcel"}}"#,
                )],
                &["sirv dist --single", "!npm start"],
            ),
            (
                &[package(
                    r#"{"scripts": {"build": "next build", "start": "next dev"}}"#,
                )],
                &["command='next start'"],
            ),
            (
                &[package(
                    r#"{"scripts": {"compile": "tsc", "start": "node lib 2>/dev/null"}}"#,
                )],
                &["npm run compile", "!development server"],
            ),
            (
                &[package(r#"{"scripts": {"start": "nodemon main.js"}}"#)],
                &["command='npm start'", "development server"],
            ),
        ],
    );
}

#[test]
fn init_repeats_only_install_scripts_that_may_read_the_project() {
    let package = ("package.json", "{}");
    let lock = |name: &str| {
        format!(r#"{{"packages": {{"node_modules/{name}": {{"hasInstallScript": true}}}}}}"#)
    };
    let own = ("package.json", r#"{"scripts": {"prepare": "sync"}}"#);
    check(
        "init-scripts",
        &[
            (
                &[package, ("package-lock.json", &lock("esbuild"))],
                &["Build('npm ci', inputs=", "!npm rebuild"],
            ),
            (
                &[package, ("package-lock.json", &lock("other"))],
                &[
                    "'npm ci --ignore-scripts', inputs=",
                    "Build('npm rebuild'),",
                ],
            ),
            (&[own], &["Build('npm rebuild && npm run prepare'),"]),
            (
                &[("package.json", r#"{"scripts": {"postinstall": "bundle"}}"#)],
                &["Build('npm install'),", "!npm rebuild"],
            ),
        ],
    );
}

#[test]
fn init_writes_production_settings_for_python() {
    let flask = ("app.py", "app = Flask(__name__)");
    let poetry = (
        "pyproject.toml",
        "[tool.poetry.dependencies]\r\npython = \"^3.10\"\r\nflask = \"3\"",
    );
    let procfile = ("Procfile", "web: gunicorn app:app");
    check(
        "init-python",
        &[
            (
                &[poetry, ("poetry.lock", ""), flask],
                &[
                    "--no-root && .venv/bin/pip install gunicorn', inputs=['pyproject.toml', 'poetry.lock']",
                    "command='gunicorn --threads 8 app:app'",
                    "Python 3.10 or later (pyproject.toml)",
                ],
            ),
            (
                &[
                    ("requirements.txt", "Gunicorn"),
                    (".python-version", "\u{feff}3.12.4\r\n"),
                    procfile,
                ],
                &[
                    "$(command -v python3.12 || echo python3) -m venv",
                    "!pip install gunicorn",
                ],
            ),
        ],
    );
}

#[test]
fn init_knows_extras_of_fastapi_comments_and_plain_php() {
    let fastapi = [("requirements.txt", "fastapi[all]"), ("main.py", "app = 1")];
    let django = [
        ("requirements.txt", "django"),
        ("manage.py", ""),
        ("site/wsgi.py", ""),
        ("site/settings.py", "# STATIC_ROOT =\n"),
    ];
    check(
        "init-extras",
        &[
            (&fastapi, &["uvicorn main:app"]),
            (&django, &["!manage.py collectstatic"]),
            (&[("index.php", "")], &["This is a PHP project"]),
            (
                &[("composer.json", "{}"), ("public/index.php", "")],
                &["-d variables_order=EGPCS -t public"],
            ),
        ],
    );
}

#[test]
fn init_serves_the_application_that_flask_loads() {
    let files = [
        ("requirements.txt", "flask"),
        ("app.py", "def create_app(config='development'):"),
        ("wsgi.py", "application = create_app('production')"),
    ];
    let imported = [files[0], ("wsgi.py", "from shop import db, app  # noqa")];
    check(
        "init-wsgi",
        &[
            (&files, &["--threads 8 wsgi:application'"]),
            (&imported, &["wsgi:app'"]),
        ],
    );
}

#[test]
fn init_keeps_debugging_off_or_says_that_it_is_on() {
    let world = World::new("init-debug");
    let cases = [
        ("os.environ.get('DJANGO_DEBUG', '') != 'False'", "", true),
        (
            "os.environ.get('DJANGO_DEBUG', '') != 'False'",
            "DJANGO_DEBUG=True",
            true,
        ),
        (
            "os.environ.get('DJANGO_DEBUG', '') != 'False'",
            "DJANGO_DEBUG=False",
            false,
        ),
        ("os.getenv('DJANGO_DEBUG') != 'False'", "DEBUG=False", true),
        ("os.getenv('DEBUG') != 'False'", "DEBUG=0", true),
        ("True", "DEBUG=False", true),
        ("'RENDER' not in os.environ", "", true),
        ("bool(int(os.getenv('DEBUG', 1)))", "", true),
        ("env.bool('DEBUG', default=True)", "DEBUG=off", false),
        ("os.getenv('DEBUG', 'False') == 'True'", "DEBUG=True", false),
        (
            "os.getenv('DEBUG', '0').lower() in ('true', '1')",
            "",
            false,
        ),
        ("False  # not in production", "", false),
    ];
    for (index, (value, variables, is_on)) in cases.into_iter().enumerate() {
        let files = [
            ("requirements.txt", "django"),
            ("manage.py", ""),
            ("site/wsgi.py", ""),
            ("site/settings.py", &format!("DEBUG = {value}\n")),
            (".env", variables),
        ];
        let output = init(&world, &format!("case{index}"), &files);
        assert_eq!(output.contains("turn DEBUG on"), is_on, "{value}: {output}");
        let is_kept = output.contains("DEBUG': 'False'");
        assert_eq!(is_kept, variables.ends_with("=False"), "{output}");
    }
}

#[test]
fn init_declares_the_data_of_frameworks() {
    let settings = "DEBUG = True\nMEDIA_ROOT = BASE_DIR / 'media'\nDATABASES = {\n'NAME': BASE_DIR / 'db.sqlite3'}";
    let django = [
        ("requirements.txt", "django"),
        ("manage.py", ""),
        ("shop/wsgi.py", ""),
        ("shop/settings.py", settings),
    ];
    let with_server = [&django[..], &[(".env", "DATABASE_URL=postgres://db/shop")]].concat();
    let with_empty_url = [&django[..], &[(".env.production", "DATABASE_URL=")]].concat();
    let rails =
        "development:\n  database: db/dev.sqlite3\nproduction:\n  database: db/live.sqlite3\n";
    check(
        "init-data",
        &[
            (
                &django,
                &[
                    "Data('db-sqlite3', 'db.sqlite3')",
                    "Data('media', 'media/')",
                    "[\n  app(name='migrate', data=data, command='python manage.py migrate",
                    "data=shared, command='gunicorn --threads 8 shop.wsgi'",
                    "turn DEBUG on",
                ],
            ),
            (
                &with_server,
                &["manage.py migrate", "'media/'", "!db.sqlite3"],
            ),
            (
                &[
                    ("Gemfile", ""),
                    ("bin/rails", ""),
                    ("config/database.yml", rails),
                    ("db/dev.sqlite3", SQLITE),
                ],
                &[
                    "'db/live.sqlite3')",
                    "!'db/dev.sqlite3')",
                    "db:prepare",
                    "-SECRET_KEY_BASE",
                ],
            ),
            (
                &[
                    ("composer.json", "{}"),
                    ("artisan", ""),
                    (".env", "DB_CONNECTION=sqlite"),
                ],
                &[
                    "'database/database.sqlite')",
                    "'storage/app/')",
                    "artisan migrate --force",
                ],
            ),
            (&with_empty_url, &["Data('db-sqlite3', 'db.sqlite3')"]),
        ],
    );
}

#[test]
fn init_declares_the_data_of_other_projects() {
    let prisma = ("package.json", r#"{"devDependencies": {"prisma": "6"}}"#);
    let schema = (
        "prisma/schema.prisma",
        "provider = \"sqlite\"\nurl = env(\"DATABASE_URL\")",
    );
    check(
        "init-other-data",
        &[
            (
                &[prisma, schema, (".env", "DATABASE_URL=\"file:./dev.db\"")],
                &[
                    "'DATABASE_URL': 'file:./dev.db'",
                    "'prisma/dev.db')",
                    "prisma db push",
                    "Build('prisma generate'",
                ],
            ),
            (
                &[
                    ("Procfile", "web: true\nworker: true"),
                    ("it's.db", SQLITE),
                    ("Thumbs.db", "other"),
                    ("test/b.db", SQLITE),
                ],
                &[r"'it\'s.db')", "!Thumbs", "!'test/b.db')"],
            ),
        ],
    );
}

#[test]
fn init_finds_the_parts_of_a_repository() {
    check(
        "init-parts",
        &[
            (
                &[("frontend/package.json", "{}"), ("docs/a", "")],
                &["in each instead: frontend."],
            ),
            (
                &[
                    ("package.json", r#"{"scripts": {"build": "vite build"}}"#),
                    (
                        "vite.config.ts",
                        "root: './src', build: {outDir: '../site'}",
                    ),
                    ("src/index.html", ""),
                    (
                        "node_modules/.package-lock.json",
                        r#"{"packages": {"node_modules/sqlite3": {"hasInstallScript": true}}}"#,
                    ),
                ],
                &["sirv site --single", "!npm rebuild"],
            ),
        ],
    );
}

#[test]
fn build_creates_the_env_file_that_node_requires() {
    let scripts = |start| format!(r#"{{"scripts": {{"start": "node {start} a.js"}}}}"#);
    let [required, optional, unread] = [
        "--env-file=.env",
        "--env-file-if-exists=.env",
        "--env-file=.env.prod",
    ]
    .map(scripts);
    check(
        "init-env-file",
        &[
            (&[("package.json", &required)], &["touch .env'"]),
            (&[("package.json", &optional)], &["!touch"]),
            (&[("package.json", &unread)], &["!touch"]),
        ],
    );
}

#[test]
fn init_finds_settings_factories_and_tool_versions() {
    let flask = ("requirements.txt", "flask");
    let django: Files<'_> = &[
        ("requirements.txt", "django"),
        ("manage.py", ""),
        ("site/wsgi.py", ""),
        ("site/settings/dev.py", "DEBUG = True"),
        ("site/settings/production.py", "STATIC_ROOT = 'static'"),
    ];
    check(
        "init-settings",
        &[
            (
                &[
                    ("requirements.txt", "flask-migrate"),
                    ("migrations/env.py", ""),
                    ("blog/__init__.py", "def create_app(a=None):"),
                ],
                &["flask --app blog db upgrade"],
            ),
            (
                &[flask, ("blog/__init__.py", "def create_app(name):")],
                &["Add command="],
            ),
            (
                &[
                    flask,
                    ("Procfile", "web: true\nworker: true"),
                    (".env", "SESSIONS=s.db"),
                    ("app.py", "sqlite3.connect('a.db')"),
                ],
                &["outlives deploys: s.db."],
            ),
            (
                django,
                &[
                    "'site.settings.production'",
                    "add WhiteNoise",
                    "turn DEBUG on",
                ],
            ),
            (
                &[flask, ("blog/__init__.py", "def create_app():")],
                &["\"blog:create_app()\""],
            ),
            (
                &[
                    flask,
                    ("package.json", "{}"),
                    (".tool-versions", "nodejs 22.1.0\npython 3.13.2"),
                ],
                &["Node.js 22.1 or later", "Python 3.13 or later"],
            ),
        ],
    );
}

#[test]
fn init_guesses_no_data_that_would_do_harm() {
    let start = ("package.json", r#"{"scripts": {"start": "node ."}}"#);
    let flask = ("requirements.txt", "flask\nflask-migrate");
    let workers = ("Procfile", "web: true\nworker: true");
    check(
        "init-harmless",
        &[
            (
                &[start, workers, (".env", "DATABASE_URL=local.db")],
                &["Data('local-db', 'local.db')", "To use a server"],
            ),
            (
                &[start, workers, (".env", "DATABASE_URL=sqlite:a.db")],
                &["Data('a-db', 'a.db')"],
            ),
            (
                &[
                    start,
                    workers,
                    (".env", "DATABASE_URL=sqlite:///%dir%/a.db"),
                ],
                &["2 jobs without data"],
            ),
            (
                &[flask, ("main.py", "app = 1"), ("migrations/env.py", "")],
                &["flask --app main db upgrade"],
            ),
            (
                &[start, (".npmrc", "token"), (".gitignore", ".npmrc")],
                &["!'.npmrc'"],
            ),
        ],
    );
}

#[test]
fn init_prepares_the_assets_of_production() {
    let settings = "STATIC_ROOT = 'static'\nCOMPRESS_OFFLINE = True\n";
    let rails = "config.public_file_server.enabled = ENV['RAILS_SERVE_STATIC_FILES'].present?";
    check(
        "init-assets",
        &[
            (
                &[
                    ("manage.py", ""),
                    ("requirements.txt", "django"),
                    ("shop/wsgi.py", ""),
                    ("shop/settings.py", settings),
                ],
                &["python manage.py compress --force"],
            ),
            (
                &[
                    ("Gemfile", ""),
                    ("bin/rails", ""),
                    ("config/environments/production.rb", rails),
                ],
                &["'RAILS_SERVE_STATIC_FILES': '1'", "!RAILS_LOG_TO_STDOUT"],
            ),
        ],
    );
}

#[test]
fn init_names_a_template_of_variables_that_is_not_in_use() {
    let example = (".env.example", "KEY=");
    check(
        "init-example",
        &[
            (&[example], &[".env.example lists"]),
            (&[example, (".env", "")], &["!.env.example lists"]),
        ],
    );
}

#[test]
fn init_chooses_between_a_kept_directory_and_separate_jobs() {
    let start = ("package.json", r#"{"scripts": {"start": "node ."}}"#);
    let kept = [
        "one service that keeps its working directory",
        "data=Data('site', '.'),",
        "UpdateConfig(switch=True)",
        "disposable=['node_modules'],",
        "!Data('a-db'",
    ];
    let separate = ["!Data('site'", "!disposable", "unless you add a Data"];
    let server = "DATABASE_URL=postgres://db/shop";
    let file = "DATABASE_URL=sqlite:a.db";
    check(
        "init-shapes",
        &[
            (&[start], &kept),
            (
                &[("package.json", r#"{"dependencies": {"next": "16"}}"#)],
                &[
                    "disposable=['node_modules', '.next/cache', '.next/server', '.next/standalone/.next'],",
                ],
            ),
            (&[("requirements.txt", "flask")], &["disposable=['.venv'],"]),
            (&[start, ("a.db", SQLITE), (".env", file)], &kept),
            (&[start, (".env", server), (".env.production", file)], &kept),
            (&[start, (".env", server)], &separate),
            (
                &[start, (".env", file), (".env.production", server)],
                &separate,
            ),
            (&[("Procfile", "web: a\nworker: b")], &separate),
            (&[("Procfile", "release: a\nweb: b")], &separate),
            (&[("index.html", "")], &["static site", "!Data("]),
        ],
    );
}

#[test]
fn variable_for_production_is_never_overridden() {
    let files = [
        ("requirements.txt", "flask"),
        (".env", "DATABASE_URL=sqlite:dev.db"),
        (
            ".env.production",
            "DATABASE_URL=sqlite:live.db\nPYTHONUNBUFFERED=0",
        ),
    ];
    let expected = [
        "'DATABASE_URL': Secret(",
        "'PYTHONUNBUFFERED': Secret(",
        "!'PYTHONUNBUFFERED': '1'",
        "!dev.db",
    ];
    check("init-production", &[(&files, &expected)]);
}

#[test]
fn init_prints_eight_lines_and_writes_all_notes_into_the_file() {
    let world = scheduler("init-short");
    let files = [
        ("requirements.txt", "django"),
        ("manage.py", ""),
        ("site/wsgi.py", ""),
        ("site/settings.py", "DEBUG = True"),
        ("Dockerfile", ""),
        (".env", "TOKEN=a\nDEBUG=1"),
    ];
    write(&world, "shop", &files);
    let output = shell(&world, "shop", "\"$0\" init");
    let lines = Vec::from_iter(output.lines());
    assert_eq!(lines.len(), 8, "{output}");
    assert_has(lines[0], &["one instance"]);
    assert_has(lines[2], &["turn DEBUG on"]);
    assert_has(&output, &["further notes"]);
    assert_has(
        &read(&world, "shop/shop.aurora"),
        &["does not use Dockerfile", "No STATIC_ROOT"],
    );
}

#[test]
fn committed_template_does_not_hide_the_local_database() {
    let world = World::new("init-template");
    let procfile = ("Procfile", "release: python setup.py\nweb: python app.py");
    write(&world, "shop", &[procfile, ("db/site.db", SQLITE)]);
    shell(&world, "shop", "git init -q && git add .");
    let output = init(&world, "shop", &[("data/site.db", SQLITE)]);
    assert_has(&output, &["outlives deploys: data/site.db."]);
}

#[test]
fn upload_has_the_placeholders_of_a_data_directory_and_no_local_files() {
    if require_program("git").is_none() {
        return;
    }
    let world = scheduler("init-placeholders");
    let files = [
        ("requirements.txt", "flask"),
        ("Procfile", "release: true\nweb: true"),
        ("app.py", "UPLOAD_FOLDER = 'media'"),
        ("media/users/avatars/.gitkeep", ""),
        ("media/users/avatars/local.png", "a"),
    ];
    let plan = "\"$0\" init > /dev/null; \"$0\" deploy --dry-run --list-files";
    write(&world, "site", &files);
    let listed = shell(
        &world,
        "site",
        &format!("git init -q; git add . ':!*.png'; {plan}"),
    );
    assert_has(&listed, &["media/users/avatars/.gitkeep"]);
    assert!(!listed.contains("local.png"), "{listed}");
    // Without Git, it may be one of the project's assets.
    write(&world, "export", &files);
    assert_has(
        &shell(&world, "export", plan),
        &["no deploy updates them: media/users/avatars/local.png"],
    );
}

#[test]
fn generated_service_keeps_what_it_writes() {
    if !require_root() {
        return;
    }
    let world = started("init-kept");
    let procfile = ("Procfile", "worker: cat version >> starts; exec sleep 600");
    init(&world, "pad", &[procfile]);
    for version in ["1", "2"] {
        shell(
            &world,
            "pad",
            &format!("echo {version} > version; \"$0\" deploy"),
        );
    }
    assert_eq!(
        shell(&world, "pad", "\"$0\" exec worker -- cat starts"),
        "1\n2\n"
    );
}

#[test]
fn plan_names_what_git_has_not_fetched() {
    let world = scheduler("init-unfetched");
    let job = "jobs = [Job(name='a', files='.', cron_schedule='0 3 1 1 *', command='true')]";
    let files = [
        ("site.aurora", job),
        ("logo.png", "version https://git-lfs.github.com/spec/v1\n"),
        (".gitmodules", "\tpath = theme\n\tpath = lib\n"),
        ("lib/a", "text"),
    ];
    write(&world, "site", &files);
    let plan = shell(&world, "site", "mkdir theme; \"$0\" deploy --dry-run");
    assert_has(&plan, &["empty submodules", "logo.png", "theme"]);
    assert!(!plan.contains(" lib"), "{plan}");
}

#[test]
fn committed_files_are_uploaded_although_gitignore_matches_them() {
    if require_program("git").is_none() {
        return;
    }
    let world = scheduler("init-tracked");
    let job = "jobs = [Job(name='a', files='.', cron_schedule='0 3 1 1 *', command='true')]";
    write(&world, "widget", &[("dist/widget.js", "a")]);
    let files = [
        ("site.aurora", job),
        (".gitignore", "dist/\nlib/\n"),
        ("lib/[id].js", "a"),
        ("lib/deleted.js", "a"),
        ("lib/local.js", "a"),
    ];
    write(&world, "site", &files);
    let git = "git() { command git -c user.name=a -c user.email=a@example.com -c protocol.file.allow=always \"$@\"; }";
    shell(
        &world,
        "widget",
        &format!("{git}; git init; git add .; git commit -m a"),
    );
    let add = "git init; git submodule add ../widget; git add -f lib/?id?.js lib/deleted.js; rm lib/deleted.js";
    shell(&world, "site", &format!("{git}; {add}"));
    let plan = |before: &str| {
        shell(
            &world,
            "site",
            &format!("{before} \"$0\" deploy --dry-run --list-files"),
        )
    };
    let output = plan("");
    assert_has(&output, &["lib/[id].js", "widget/dist/widget.js"]);
    assert!(!output.contains("local.js"), "{output}");
    let output = plan("echo /widget/dist > .auroraignore;");
    assert!(!output.contains("widget.js"), "{output}");
}

#[test]
fn init_reads_continued_lines_and_says_what_it_has_not_understood() {
    let python = ("requirements.txt", "flask\n");
    let procfile = "web: gunicorn \\\r\n  app:app \\\n  --bind :$PORT\nworker: a \\";
    check(
        "init-ambiguous",
        &[
            (
                &[python, ("Procfile", procfile)],
                &[
                    "gunicorn app:app --bind :$PORT'",
                    "command='a'",
                    "!name='app'",
                ],
            ),
            (
                &[python, (".python-version", "py39\n")],
                &[".python-version has no version number", "!Python 39"],
            ),
            (
                &[
                    ("package.json", "{}"),
                    ("package-lock.json", "{}"),
                    ("pnpm-lock.yaml", ""),
                ],
                &["both package-lock.json and pnpm-lock.yaml, and the build uses npm"],
            ),
            (
                &[("pyproject.toml", ""), ("uv.lock", ""), ("poetry.lock", "")],
                &["both uv.lock and poetry.lock, and the build uses uv"],
            ),
            (&[python, (".python-version", "311-shop")], &["!Python 311"]),
            (&[python], &[&format!("role='{}'", role())]),
        ],
    );
}

#[test]
fn deploy_names_an_imported_secret_that_no_job_gets() {
    let world = scheduler("init-unused-secret");
    let job = "application = 'pad'\n\
               jobs = [Job(name='a', cron_schedule='0 3 1 1 *', command='true', env={'KEY': Secret('pad-KEY'), 'DB': 'db'})]";
    write(&world, "pad", &[("pad.aurora", job)]);
    let deploy = |line: &str| {
        let script =
            format!("echo {line} | \"$0\" secret import --prefix pad-; \"$0\" deploy --yes");
        shell(&world, "pad", &script)
    };
    assert!(!deploy("KEY=a").contains("no job gets"));
    for line in ["PORT=3000", "APP_DEBUG=1"] {
        assert!(!deploy(line).contains("no job gets"), "{line}");
    }
    let other = "echo API_KEY=a | \"$0\" secret import --prefix pad-admin-";
    shell(&world, "pad", other);
    assert!(!deploy("KEY=a").contains("no job gets"));
    assert_has(
        &deploy("DB=pad.db"),
        &["'DB': Secret('pad-DB'), in place of any value"],
    );
    shell(&world, "pad", "\"$0\" secret remove pad-DB");
    assert_has(&deploy("PIN=1"), &["'PIN': Secret('pad-PIN')"]);
    assert_has(&deploy("DATABASE_URL=a"), &["pad-DATABASE_URL"]);
}

#[test]
fn secret_from_a_file_that_everyone_can_read_is_warned_about() {
    let world = scheduler("init-readable-secret");
    let file = tempfile::NamedTempFile::new_in("/tmp").unwrap();
    fs::write(&file, "KEY=value").unwrap();
    write(&world, "site", &[("README", "")]);
    for command in ["set key <", "import --replace"] {
        for (mode, warns) in [("600", false), ("644", true)] {
            let path = file.path().display();
            let script = format!("chmod {mode} {path}; \"$0\" secret {command} {path}");
            let output = shell(&world, "site", &script);
            assert_eq!(output.contains("Every user of"), warns, "{output}");
        }
    }
}

#[test]
fn init_gives_secrets_the_name_of_the_application() {
    let development = (".env", "TOKEN=dev\nAPP_DEBUG=true\nMODE=development\n");
    check(
        "init-secrets",
        &[
            (
                &[development],
                &[
                    "'TOKEN': Secret('case0-TOKEN')",
                    "aurora secret import --prefix case0- .env.production\n",
                    "not taken over: APP_DEBUG, MODE.",
                ],
            ),
            (
                &[development, (".env.production", "KEY=b")],
                &["Secret('case1-KEY')", "!TOKEN"],
            ),
            (
                &[(".env.production", "KEY=b\nmailKey=\nADMIN=# off")],
                &["Secret('case2-mailKey')", "Secret('case2-ADMIN')"],
            ),
            (
                &[(".env", "DEBUG=\nTOKEN=")],
                &["'DEBUG': ''", "Secret('case3-TOKEN')"],
            ),
        ],
    );
}

#[test]
fn upload_has_committed_files_and_no_local_ones() {
    if require_program("git").is_none() {
        return;
    }
    let world = scheduler("init-upload");
    let committed = [".env.production", "index.db", "out/lib/kept[1].js", "page"];
    let local = [
        ".env",
        "a.db",
        "a.db-wal",
        "out/lib/stale.js",
        "out/stale.js",
    ];
    for name in committed.iter().chain(&local) {
        let text = if name.contains(".db") { SQLITE } else { "A=1" };
        write(&world, "my.app", &[(name, text)]);
    }
    write(
        &world,
        "my.app",
        &[
            (".gitignore", "out\nyarn.lock"),
            ("yarn.lock", ""),
            (".env", "B=1"),
            ("Procfile", "release: true\nweb: true"),
        ],
    );
    let add = format!(
        "git init -q; git --literal-pathspecs add -f '{}'",
        committed.join("' '")
    );
    let output = shell(
        &world,
        "my.app",
        &format!("{add}; \"$0\" init; cat *.aurora"),
    );
    assert_has(
        &output,
        &[
            "Not uploaded: .env a.db\n",
            "outlives deploys: a.db.",
            "meant for production: .env.production index.db\n",
            "--prefix my.app- .env.production.local\n",
        ],
    );
    let script = "\"$0\" secret import --prefix my.app- .env; \"$0\" deploy --dry-run --list-files";
    let plan = shell(&world, "my.app", script);
    let is_listed = |name: &str| {
        plan.lines()
            .any(|it| it.split_whitespace().nth(1) == Some(name))
    };
    assert!(committed.into_iter().all(is_listed), "{plan}");
    assert!(is_listed("yarn.lock"), "{plan}");
    assert!(!local.into_iter().any(is_listed), "{plan}");

    let listed = shell(&world, "my.app", "\"$0\" deploy --dry-run --list-files");
    let dump = "mkdir -p .git/info; mkdir new; printf 'dump.sql\\n*.swp' > .git/info/exclude; touch dump.sql new/a.swp";
    assert_eq!(
        shell(
            &world,
            "my.app",
            &format!("{dump}; \"$0\" deploy --dry-run --list-files")
        ),
        listed
    );
    // Git's own answer needs no exceptions, apart from those to the patterns of `init`.
    let patterns = read(&world, "my.app/.auroraignore");
    let exceptions = Vec::from_iter(patterns.lines().filter(|it| it.starts_with('!')));
    assert_eq!(exceptions, ["!/.env.production", "!/yarn.lock"]);
}

#[test]
fn plan_rejects_a_job_whose_command_is_unknown() {
    let world = scheduler("init-placeholder");
    init(&world, "app", &[("requirements.txt", "")]);
    let plan = shell(&world, "app", "! \"$0\" deploy --dry-run");
    assert_has(&plan, &["a job needs a `command`"]);
}

/// Stands in for Node.js and npm. Like that of Prisma, the script of the only dependency reads the schema.
const TOOLS: &str = r#"mkdir -p node_modules/.bin; cd node_modules/.bin
echo 'echo v20.1.0' > node
echo 'case $* in ci*) echo Downloading packages;; esac; case $* in ci|rebuild) cp schema client || true;; esac' > npm
sed -i '1i #!/bin/sh' node npm; chmod +x node npm"#;

#[test]
fn generated_file_checks_the_host_shares_data_and_follows_a_schema() {
    let world = started("init-deploy");
    let lock = r#"{"packages": {"node_modules/@prisma/client": {"hasInstallScript": true}}}"#;
    let procfile = "release: echo $(cat client) $NODE_ENV >> app.db\nworker: exec sleep 600";
    init(
        &world,
        "shop",
        &[
            ("package.json", "{}"),
            ("package-lock.json", lock),
            (".nvmrc", "100"),
            ("Procfile", procfile),
            ("app.db", SQLITE),
            ("schema", "first"),
            ("tools", TOOLS),
        ],
    );
    let tools = "sed -i \"s/build=./&Build('sh tools', inputs='tools'),/\" shop.aurora";
    let output = shell(&world, "shop", &format!("{tools}; ! \"$0\" deploy"));
    assert_has(
        &output,
        &["asks for Node.js 100, and this host has v20.1.0"],
    );
    assert!(!output.contains("Downloading packages"), "{output}");

    let output = shell(
        &world,
        "shop",
        "sed -i 's/v100/v9/' shop.aurora; \"$0\" deploy",
    );
    assert_has(&output, &["Downloading packages"]);
    let output = shell(&world, "shop", "echo second > schema; \"$0\" deploy");
    assert!(!output.contains("Downloading packages"), "{output}");
    let rows = shell(&world, "shop", "\"$0\" exec worker -- cat app.db");
    assert_eq!(rows, "first production\nsecond production\n");
}
