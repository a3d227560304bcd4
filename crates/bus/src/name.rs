//! Acquires a well-known bus name, with retries.

use std::time::Duration;
use zbus::fdo::{DBusProxy, RequestNameFlags};
use zbus::{Connection, Error};

/// Initial retry delay, which doubles after each attempt.
const RETRY_MIN: Duration = Duration::from_secs(1);
const RETRY_MAX: Duration = Duration::from_secs(300);

/// Requests `name` until it is granted or the connection closes. Each retry reloads the bus policy, because rules for a
/// newly created user apply only after a reload. `refused` is called on the first refusal.
pub async fn own(connection: Connection, name: String, refused: impl Fn(&Error)) {
    let mut pause = RETRY_MIN;
    loop {
        // Queue for the name, because a previous instance may still own it.
        match connection
            .request_name_with_flags(name.as_str(), RequestNameFlags::REPLACE_EXISTING)
            .await
        {
            Ok(_) => return,
            Err(error @ (Error::FDO(_) | Error::MethodError(..))) if pause < RETRY_MAX => {
                if pause == RETRY_MIN {
                    refused(&error);
                }
            }
            Err(Error::FDO(_) | Error::MethodError(..)) => {}
            Err(_) => return, // the connection is gone, and its owner reconnects
        }
        if let Ok(bus) = DBusProxy::new(&connection).await {
            let _ = bus.reload_config().await;
        }
        tokio::time::sleep(pause).await;
        pause = (pause * 2).min(RETRY_MAX);
    }
}
