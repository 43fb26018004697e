//! Which names are shared.

use lunatic_registry_api::scope::Scope;

const LOGGER: &str = "lunatic_log::Event/lunatic::serializer::Bincode/Process/\
                      lunatic-log@0.4.0::lunatic_log::LoggingProcessID";
const STATE: &str = "submillisecond::state::StateProcess<u8>/lunatic::serializer::Bincode/\
                     ProcessRef/submillisecond-state-u8";
const TEMPLATE: &str = "e6cdcfeb-8552-4de2-8e8b-484724380248-index.html-#app";

fn is_shared(share: &str, local: &str, name: &str) -> bool {
    Scope::new("", share, local).unwrap().is_shared(name)
}

fn typed(name: &str) -> String {
    format!("app::Room/lunatic::serializer::Bincode/ProcessRef/{name}")
}

#[test]
fn only_the_names_of_the_libraries_are_local_by_default() {
    assert!(is_shared("", "", &typed("lobby")) && is_shared("", "", "plain"));
    for name in [LOGGER, STATE, &typed(TEMPLATE)] {
        assert!(!is_shared("", "", name) && !is_shared("*", "", name), "{name}");
        assert!(!is_shared("", "cache", name), "{name}");
    }
    assert!(is_shared("submillisecond-state-*", "", STATE));
}

#[test]
fn patterns_match_the_whole_name_as_it_was_written() {
    for (pattern, name, matches) in [
        ("cache", "cache", true),
        ("cache", "cache-1", false),
        ("cache", "my-cache", false),
        ("app*", "cache", false),
        ("room/*", "room/a/b", true),
        ("*-1", "room-1", true),
        ("a*b*c*d", "a-b-c-d", true),
        ("a*b*c*d", "a-c-b-d", false),
        ("ab*ba", "aba", false),
        ("ä*", "äß", true),
        (" x , cache,", "cache", true),
        ("Cache", "shop@1.0.0::shop::stock::Cache", true),
        ("shop@*::Cache", "shop@1.0.0::shop::stock::Cache", true),
        ("Cache", "stock::Cache", false),
    ] {
        for name in [name.to_owned(), typed(name)] {
            assert_eq!(is_shared(pattern, "", &name), matches, "{pattern} {name}");
            assert_eq!(is_shared("", pattern, &name), !matches, "{pattern} {name}");
        }
    }
}

#[test]
fn the_longer_pattern_decides() {
    assert!(is_shared("counter", "*", "counter"));
    assert!(!is_shared("shop-*", "shop-cache", "shop-cache"));
    assert!(!is_shared("cache", "cache", "cache"));
}

#[test]
fn an_application_is_a_prefix() {
    assert_eq!(Scope::new("", "", "").unwrap().qualify("name"), "name");
    assert_eq!(Scope::new("shop-1.2", "", "").unwrap().qualify("name"), "@shop-1.2/name");
    for app in ["a/b", "a b", &"a".repeat(65)] {
        assert!(Scope::new(app, "", "").is_err(), "{app}");
    }
}
