//! The TLS 1.3 record layer after the handshake (RFC 8446 section 5). rustls allocates for every record and copies it
//! twice. Here a record is decrypted (opened) in place, and encrypted (sealed) from the log's memory directly into the
//! send buffer. The ciphers are aws-lc's, and rustls derives all keys.

use aws_lc_rs::aead::{AES_128_GCM, AES_256_GCM, Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use rustls::kernel::KernelConnection;
use rustls::{AlertDescription, ConnectionTrafficSecrets, Error, ExtractedSecrets, InvalidMessage};

pub(super) const HEADER_BYTES: usize = 5;
/// The maximum plaintext length of a record.
pub(super) const RECORD_BYTES: usize = 16 << 10;
const TAG_BYTES: usize = 16;
/// The content types of records.
pub(super) const ALERT: u8 = 0x15;
pub(super) const HANDSHAKE: u8 = 0x16;
const DATA: u8 = 0x17;
/// The messages that may follow a handshake.
const NEW_SESSION_TICKET: u8 = 4;
const KEY_UPDATE: u8 = 24;
/// The most records that are encrypted under one key; AES-GCM allows 2^24.5 (section 5.5). Tests use a low limit to
/// force key updates.
const RECORDS_MAX: u64 = if cfg!(test) { 3 } else { 1 << 24 };
/// A part from this size on gets records of its own, and is not copied.
const UNCOALESCED_BYTES_MIN: usize = 2 << 10;
/// The most consecutive records without application data. It bounds the CPU that a peer can waste with them.
const RECORDS_WITHOUT_DATA_MAX: u8 = 32;
/// The limit on the length of a NewSessionTicket message.
const MESSAGE_BYTES_MAX: usize = 128 << 10;

/// The traffic key and record sequence number of one direction.
struct Key {
    cipher: LessSafeKey,
    iv: [u8; NONCE_LEN],
    /// The sequence number of the next record.
    sequence_number: u64,
}

impl Key {
    fn new((sequence_number, secrets): (u64, ConnectionTrafficSecrets)) -> Result<Key, Error> {
        let (algorithm, key, iv) = match secrets {
            ConnectionTrafficSecrets::Aes128Gcm { key, iv } => (&AES_128_GCM, key, iv),
            ConnectionTrafficSecrets::Aes256Gcm { key, iv } => (&AES_256_GCM, key, iv),
            ConnectionTrafficSecrets::Chacha20Poly1305 { key, iv } => (&CHACHA20_POLY1305, key, iv),
            _ => return Err(Error::EncryptError),
        };
        let cipher = LessSafeKey::new(UnboundKey::new(algorithm, key.as_ref()).map_err(|_| Error::EncryptError)?);
        Ok(Key { cipher, iv: iv.as_ref().try_into().map_err(|_| Error::EncryptError)?, sequence_number })
    }

    /// The nonce of the next record. It advances the sequence number, so no nonce is reused.
    fn next_nonce(&mut self) -> Nonce {
        let mut nonce = self.iv;
        nonce[NONCE_LEN - 8..]
            .iter_mut()
            .zip(self.sequence_number.to_be_bytes())
            .for_each(|(byte, with)| *byte ^= with);
        self.sequence_number += 1;
        Nonce::assume_unique_for_key(nonce)
    }
}

/// The records to send, in the first `len` bytes of `buffer`. The rest is left over from an earlier use, and is
/// overwritten without being zeroed.
pub(super) struct Out<'a> {
    pub(super) buffer: &'a mut Vec<u8>,
    pub(super) len: usize,
}

impl<'a> Out<'a> {
    pub(super) fn appending_to(buffer: &'a mut Vec<u8>) -> Self {
        Out { len: buffer.len(), buffer }
    }

    pub(super) fn extend_by(&mut self, bytes: usize) -> &mut [u8] {
        self.len += bytes;
        self.buffer.resize(self.buffer.len().max(self.len), 0);
        &mut self.buffer[self.len - bytes..self.len]
    }
}

/// The content of a decrypted record.
pub(super) enum Opened<'a> {
    Data(&'a [u8]),
    /// The peer has closed its side of the connection.
    CloseNotify,
}

/// Both directions of a connection.
pub(super) struct Records<Data> {
    schedule: KernelConnection<Data>,
    opening: Key,
    sealing: Key,
    is_client: bool,
    /// An incomplete handshake message, which continues in the next record.
    message: Vec<u8>,
    /// The peer has requested a KeyUpdate, which must precede the next application data.
    is_key_update_requested: bool,
    records_without_data: u8,
    /// The fatal alert to send after an error.
    alert: Option<AlertDescription>,
}

impl<Data> Records<Data> {
    pub(super) fn new(
        (keys, schedule): (ExtractedSecrets, KernelConnection<Data>),
        is_client: bool,
    ) -> Result<Self, Error> {
        let (opening, sealing) = (Key::new(keys.rx)?, Key::new(keys.tx)?);
        let (message, is_key_update_requested, records_without_data, alert) = (Vec::new(), false, 0, None);
        Ok(Records {
            schedule,
            opening,
            sealing,
            is_client,
            message,
            is_key_update_requested,
            records_without_data,
            alert,
        })
    }

    /// Decrypts one whole record with its header, in place.
    pub(super) fn open<'a>(&mut self, record: &'a mut [u8]) -> Result<Opened<'a>, Error> {
        use AlertDescription::{BadRecordMac, CloseNotify, RecordOverflow, UnexpectedMessage, UserCanceled};
        let (header, sealed) = record.split_at_mut(HEADER_BYTES);
        if header[0] != DATA {
            return Err(self.fail_with_alert(UnexpectedMessage, InvalidMessage::InvalidContentType));
        } else if usize::from(u16::from_be_bytes([header[3], header[4]])) > RECORD_BYTES + 256 {
            return Err(self.fail_with_alert(RecordOverflow, Error::PeerSentOversizedRecord));
        }
        let nonce = self.opening.next_nonce();
        let Ok(plain) = self.opening.cipher.open_in_place(nonce, Aad::from(&*header), sealed) else {
            return Err(self.fail_with_alert(BadRecordMac, Error::DecryptError));
        };
        if plain.len() > RECORD_BYTES + 1 {
            return Err(self.fail_with_alert(RecordOverflow, Error::PeerSentOversizedRecord));
        }
        // The content type is the last non-zero byte. The zeros after it are padding.
        let (kind, content) =
            plain.iter().rposition(|byte| *byte != 0).map_or((0, &[][..]), |at| (plain[at], &plain[..at]));
        self.records_without_data =
            if kind == DATA && !content.is_empty() { 0 } else { self.records_without_data.saturating_add(1) };
        match (kind, content) {
            _ if self.records_without_data > RECORDS_WITHOUT_DATA_MAX => {}
            (HANDSHAKE, [_, ..]) => return self.take_messages(content).map(|()| Opened::Data(&[])),
            _ if !self.message.is_empty() => {}
            (DATA, _) => return Ok(Opened::Data(content)),
            (ALERT, [_, alert]) => {
                return match AlertDescription::from(*alert) {
                    CloseNotify => Ok(Opened::CloseNotify),
                    // Java sends `user_canceled` before `close_notify`.
                    UserCanceled => Ok(Opened::Data(&[])),
                    alert => Err(Error::AlertReceived(alert)),
                };
            }
            _ => {}
        }
        Err(self.fail_with_alert(UnexpectedMessage, InvalidMessage::UnexpectedMessage("a record after the handshake")))
    }

    fn take_messages(&mut self, content: &[u8]) -> Result<(), Error> {
        self.message.extend_from_slice(content);
        while let [kind, high, middle, low, ref body @ ..] = self.message[..] {
            let len = u32::from_be_bytes([0, high, middle, low]) as usize;
            match (kind, len, body) {
                // Tickets are discarded, because Ringlog's clients do not resume sessions.
                (NEW_SESSION_TICKET, ..MESSAGE_BYTES_MAX, _) if self.is_client && body.len() >= len => {}
                (NEW_SESSION_TICKET, ..MESSAGE_BYTES_MAX, _) if self.is_client => return Ok(()),
                (KEY_UPDATE, 1, []) => return Ok(()),
                // A KeyUpdate must end its record, because the next record uses the new key.
                (KEY_UPDATE, 1, [update_requested @ (0 | 1)]) => {
                    self.is_key_update_requested |= *update_requested == 1;
                    self.opening = Key::new(self.schedule.update_rx_secret()?)?;
                }
                _ => {
                    let error = InvalidMessage::UnexpectedMessage("a message after the handshake");
                    return Err(self.fail_with_alert(AlertDescription::UnexpectedMessage, error));
                }
            }
            self.message = self.message.split_off(4 + len);
        }
        Ok(())
    }

    fn fail_with_alert(&mut self, alert: AlertDescription, error: impl Into<Error>) -> Error {
        self.alert = Some(alert);
        error.into()
    }

    /// Appends the records that carry `parts`.
    pub(super) fn seal(&mut self, parts: &[impl AsRef<[u8]>], out: &mut Out<'_>) -> Result<(), Error> {
        let sealed_len_max = |len: usize| len + (len / RECORD_BYTES + 2) * (HEADER_BYTES + 1 + TAG_BYTES);
        let most = out.len + parts.iter().map(|part| sealed_len_max(part.as_ref().len())).sum::<usize>();
        out.buffer.reserve_exact(most.saturating_sub(out.buffer.len()));
        let mut shared = Vec::new();
        for part in parts.iter().map(AsRef::as_ref) {
            let has_own_records = part.len() >= UNCOALESCED_BYTES_MIN || parts.len() == 1;
            if has_own_records || shared.len() + part.len() > RECORD_BYTES {
                self.seal_data(&shared, out)?;
                shared.clear();
            }
            if has_own_records {
                self.seal_data(part, out)?;
            } else {
                shared.extend_from_slice(part);
            }
        }
        self.seal_data(&shared, out)
    }

    fn seal_data(&mut self, data: &[u8], out: &mut Out<'_>) -> Result<(), Error> {
        for content in data.chunks(RECORD_BYTES) {
            if std::mem::take(&mut self.is_key_update_requested) || self.sealing.sequence_number + 1 >= RECORDS_MAX {
                self.seal_record(HANDSHAKE, &[KEY_UPDATE, 0, 0, 1, 0], out)?;
                self.sealing = Key::new(self.schedule.update_tx_secret()?)?;
            }
            self.seal_record(DATA, content, out)?;
        }
        Ok(())
    }

    /// Appends the alert for the error that there has been, if it has one.
    pub(super) fn seal_alert(&mut self, out: &mut Out<'_>) {
        const FATAL: u8 = 2;
        if let Some(alert) = self.alert.take() {
            let _ = self.seal_record(ALERT, &[FATAL, alert.into()], out);
        }
    }

    fn seal_record(&mut self, kind: u8, content: &[u8], out: &mut Out<'_>) -> Result<(), Error> {
        let len = content.len() + 1 + TAG_BYTES;
        let [high, low] = (len as u16).to_be_bytes();
        let header = [DATA, 3, 3, high, low];
        out.extend_by(HEADER_BYTES).copy_from_slice(&header);
        let (sealed, rest) = out.extend_by(len).split_at_mut(content.len());
        let nonce = self.sealing.next_nonce();
        let done =
            self.sealing.cipher.seal_out_of_place_scatter(nonce, Aad::from(header), content, sealed, &[kind], rest);
        done.map_err(|_| Error::EncryptError)
    }
}

#[cfg(test)]
impl<Data> Records<Data> {
    /// A record of any type and content.
    pub(super) fn forge(&mut self, kind: u8, content: &[u8]) -> Vec<u8> {
        let mut out = Vec::new();
        self.seal_record(kind, content, &mut Out::appending_to(&mut out)).unwrap();
        out
    }
}
