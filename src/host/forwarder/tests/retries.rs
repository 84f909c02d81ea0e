//! Which requests are sent again when their backend closes the connection.

use super::*;

#[test]
fn unsafe_request_that_reached_its_backend_is_not_retried() {
    locally_and_linked(true, |forwarder, server| {
        for is_reset in [false, true] {
            let client = forwarder.connect();
            send(&client, GET);
            let task = server.accept();
            expect(&task, GET);
            pass(&task, &client, OK);
            // The backend's keep-alive timeout does not reach the client.
            task.shutdown(Shutdown::Write).unwrap();
            expect_eof(&task);
            send(&client, POST);
            let task = server.accept();
            expect(&task, POST);
            if is_reset {
                reset(task);
                expect_reset(&client);
            } else {
                drop(task);
                expect_eof(&client);
            }
        }
    });
}

#[test]
fn safe_request_of_a_dead_worker_is_repeated_once() {
    locally_and_linked(true, |forwarder, server| {
        let client = forwarder.connect();
        let receive = || {
            let task = server.accept();
            expect(&task, GET);
            task
        };
        for end in [drop, reset] {
            send(&client, GET);
            end(receive());
            let task = receive();
            pass(&task, &client, OK);
            task.shutdown(Shutdown::Write).unwrap();
            expect_eof(&task);
        }
        send(&client, GET);
        drop(receive());
        drop(receive());
        expect_eof(&client);

        let client = forwarder.connect();
        send(&client, GET);
        pass(&receive(), &client, "HTTP/1.1 2");
        expect_eof(&client);
    });
}

#[test]
fn request_that_crashed_its_task_is_not_sent_to_another_task() {
    for is_linked in [false, true] {
        let mut hosts = Hosts::new(true);
        let other = Server::new();
        let first = if is_linked {
            hosts.linked("task")
        } else {
            hosts.server.backend()
        };
        let fallback = Backend {
            is_fallback: true,
            ..other.backend()
        };
        hosts.near.set(&[first, fallback]);
        let client = hosts.near.connect();
        send(&client, GET);
        let task = hosts.server.accept();
        expect(&task, GET);
        drop(hosts.server);
        drop(task);
        expect_eof(&client);
        // The other backend's first request is the next one.
        let next = hosts.near.connect();
        send(&next, POST);
        expect(&other.accept(), POST);
    }
}

#[test]
fn request_that_races_with_the_close_of_its_backend_is_retried() {
    locally_and_linked(true, |forwarder, server| {
        let client = forwarder.connect();
        send(&client, GET);
        let task = server.accept();
        expect(&task, GET);
        pass(&task, &client, OK);
        // The task's kernel drops the request, as if it were still on its way.
        crate::os::drop_input(&task);
        send(&client, POST);
        // Whether the forwarder sees the request or the close first, the request must reach the next connection.
        thread::sleep(Duration::from_millis(50));
        drop(task);
        let task = server.accept();
        expect(&task, POST);
        pass(&task, &client, OK);
    });
}
