//! Listing, setting and deleting SCRAM credentials.

use crate::{Client, Error};
use protocol::ErrorCode;
use protocol::messages::alter_user_scram_credentials::{
    AlterUserScramCredentialsRequest, ScramCredentialDeletion, ScramCredentialUpsertion,
};
use protocol::messages::describe_user_scram_credentials::{DescribeUserScramCredentialsRequest, UserName};
use security::sasl::Mechanism;
use security::sasl::scram::{Hash, Salted};

/// A SCRAM user.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct User {
    /// Without `User:`.
    pub name: String,
    /// The mechanism and iteration count of each credential.
    pub credentials: Vec<(&'static str, i32)>,
}

/// All users, or the named one if it exists.
pub fn list(client: &mut Client, name: Option<&str>) -> Result<Vec<User>, Error> {
    let users = name.map(|name| vec![UserName { name: name.into() }]);
    let reply = client.any(&DescribeUserScramCredentialsRequest { users })?;
    let response = reply.read();
    Error::check(response.error_code, response.error_message.as_deref(), String::new)?;

    let mechanism = |code| Hash::of(code).map_or("UNKNOWN", |hash| Mechanism::Scram(hash).name());
    let mut users = Vec::new();
    for user in response.results.iter().filter(|it| it.error_code != ErrorCode::ResourceNotFound.code()) {
        Error::check(user.error_code, user.error_message.as_deref(), || format!("user {}", user.user))?;
        let credentials = user.credential_infos.iter().map(|it| (mechanism(it.mechanism), it.iterations)).collect();
        users.push(User { name: user.user.to_string(), credentials });
    }
    Ok(users)
}

/// Creates or replaces the user's credential for one mechanism.
pub fn set(client: &mut Client, user: &str, credential: &Salted) -> Result<(), Error> {
    let upsertion = ScramCredentialUpsertion {
        name: user.into(),
        mechanism: credential.hash as i8,
        iterations: credential.iterations,
        salt: (&credential.salt).into(),
        salted_password: (&credential.password.0).into(),
    };
    alter(client, user, &AlterUserScramCredentialsRequest { deletions: Vec::new(), upsertions: vec![upsertion] })
}

/// Deletes the user's credential for one mechanism.
pub fn delete(client: &mut Client, user: &str, hash: Hash) -> Result<(), Error> {
    let deletion = ScramCredentialDeletion { name: user.into(), mechanism: hash as i8 };
    alter(client, user, &AlterUserScramCredentialsRequest { deletions: vec![deletion], upsertions: Vec::new() })
}

fn alter(client: &mut Client, user: &str, request: &AlterUserScramCredentialsRequest<'_>) -> Result<(), Error> {
    let reply = client.any(request)?;
    let results = reply.read().results;
    results
        .iter()
        .try_for_each(|it| Error::check(it.error_code, it.error_message.as_deref(), || format!("user {user}")))
}
