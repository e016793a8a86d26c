//! The example of a plug-in, which is written in Python.

use hyperscale_test_requires::needs;
use hyperscale_testkit::{World, outcomes};

#[needs("python3")]
#[test]
fn the_example_of_a_plug_in_works_with_the_target() {
    let world = World::new();
    let target = world.target();
    std::fs::create_dir(world.path("plugins")).unwrap();
    world.write("plugins/echo.py", include_str!("../../../../examples/plugins/echo.py"));
    let test = include_str!("../../../../examples/plugin.yaml")
        .replace("127.0.0.1:8080", &target.address)
        .replace("duration: 1m", "iterations: 2");

    let (ended, summary) = world.run_test(&world.write("plugin.yaml", test), &[]);

    assert_eq!(outcomes(&summary), [("ok".to_owned(), 100)].into(), "{ended}");
    assert_eq!(target.counted().messages, 100);
}
