//! Our decisions against those of Kafka 4.3.1's StandardAuthorizer. `oracle.txt` is what `AclOracle 1 400` of testing/clients/java prints;
//! `ACL_ORACLE=FILE` names a longer one.

use super::*;

#[test]
fn decisions_are_kafkas() {
    let long = std::env::var("ACL_ORACLE").map(|path| std::fs::read_to_string(path).unwrap());
    let mut counts = [0; 2];
    for line in long.as_deref().unwrap_or(include_str!("oracle.txt")).lines() {
        let authorizer =
            Authorizer { super_users: ["User:s".to_owned()].into(), allows_without_rule: line.starts_with('1') };
        let mut acls = Acls::default();
        for (id, part) in (0..).zip(line.split(';').skip(1)) {
            let [kind, resource, name, principal, host, numbers @ ..] = &Vec::from_iter(part.split(' '))[..] else {
                panic!("{part}")
            };
            let [operation, one, other] = [0, 1, 2].map(|at| numbers[at].parse::<i8>().unwrap());
            let (resource, operation) = (Resource::of(resource.parse().unwrap()), Operation::of(operation));
            if *kind == "R" {
                let [name, principal, host] = [name, principal, host].map(|it| (*it).to_owned());
                let acl = Acl {
                    resource,
                    name,
                    pattern: Pattern::of(one),
                    principal,
                    host,
                    operation,
                    permission: Permission::of(other),
                };
                acls.insert(Uuid([id; 16]), acl);
                continue;
            }
            let requester = Requester { principal, host: host.parse().unwrap() };
            let ours = (
                authorizer.decide(&acls, requester, operation, resource, name).allows(),
                authorizer.allows_on_any(&acls, requester, operation, resource),
            );
            assert_eq!(ours, (one == 1, other == 1), "{part} in {line}");
            counts[usize::from(ours.0)] += 1;
        }
    }
    println!("{counts:?} refused and allowed");
    assert!(counts[0] > 500 && counts[1] > 500, "{counts:?}");
}
