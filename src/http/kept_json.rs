//! Keeps the JSON of earlier responses, and reuses it for rows that have not changed.
//!
//! Most reads are repeated: by dashboards, scripts and blocking queries. Between two of them few rows
//! change, or none. So a list's JSON is kept together with the identity of each row. The next response
//! copies the JSON of the rows that are the same, and if all of them are, it is the same bytes.
//!
//! The rows come from the state, where a changed row is a new [`Arc`]. What a row's JSON looks like
//! depends on the path and the parameters of the request, which are the key of the list. Nothing here
//! depends on who reads: only the rows that the servers have returned for this request are used.

use std::any::Any;
use std::collections::BTreeMap;
use std::io::Write as _;
use std::sync::{Arc, OnceLock, Weak};

use axum::body::Bytes;
use flate2::Compression;
use flate2::write::GzEncoder;
use parking_lot::Mutex;

use tumen_model::Job;
use tumen_rpc::api::JobSummary;

/// The maximum size of all JSON that is kept, in bytes. Its compressed form adds about a tenth.
const KEPT_MAX: usize = 32 << 20;

/// The maximum number of lists, which may be small.
const LISTS_MAX: usize = 2_000;

/// After so many new lists, those whose rows are all gone are dropped.
const SWEEP_AFTER: usize = 32;

/// A row of a list. It never changes, only its place is taken by another one.
pub(crate) trait Row {
    type Shared: Any + Send + Sync;

    /// What is shared with the state.
    fn shared(&self) -> &Arc<Self::Shared>;
}

impl<T: Any + Send + Sync> Row for Arc<T> {
    type Shared = T;

    fn shared(&self) -> &Arc<T> {
        self
    }
}

/// There is a new summary when the job has changed, too.
impl Row for (Arc<Job>, Arc<JobSummary>) {
    type Shared = JobSummary;

    fn shared(&self) -> &Arc<JobSummary> {
        &self.1
    }
}

/// Writes the JSON of a row.
pub(crate) type WriteRow<'w, R> = &'w dyn Fn(&R, &mut Vec<u8>) -> serde_json::Result<()>;

/// The kept lists. Clones share them.
#[derive(Clone, Default)]
pub(crate) struct KeptJson(Arc<Mutex<Generations>>);

/// Lists that were used recently. When those of the newest generation fill half of the space, they
/// become the older one, which is dropped.
#[derive(Default)]
struct Generations {
    newest: BTreeMap<String, Arc<Kept>>,
    older: BTreeMap<String, Arc<Kept>>,
    /// The size of the newest, in bytes.
    size: usize,
    /// How many lists were added since the last sweep.
    added: usize,
}

/// The JSON of a list or of one object.
pub(crate) struct Kept {
    rows: Vec<KeptRow>,
    /// Whether brackets are around the rows.
    is_list: bool,
    json: Bytes,
    gzip: OnceLock<Bytes>,
}

#[derive(Clone)]
struct KeptRow {
    /// Keeps the address of the row from being used for another one, but not the row itself.
    identity: Weak<dyn Any + Send + Sync>,
    /// Where its JSON ends.
    end: usize,
}

impl KeptRow {
    fn is<R: Row>(&self, row: &R) -> bool {
        std::ptr::addr_eq(self.identity.as_ptr(), Arc::as_ptr(row.shared()))
    }
}

impl KeptJson {
    /// The JSON of a list.
    pub(crate) fn list<R: Row>(
        &self,
        key: String,
        rows: &[&R],
        write: WriteRow<'_, R>,
    ) -> serde_json::Result<Arc<Kept>> {
        self.find_or_write(key, true, rows, write)
    }

    /// The JSON of one object.
    pub(crate) fn object<R: Row>(
        &self,
        key: String,
        row: &R,
        write: WriteRow<'_, R>,
    ) -> serde_json::Result<Arc<Kept>> {
        self.find_or_write(key, false, &[row], write)
    }

    fn find_or_write<R: Row>(
        &self,
        key: String,
        is_list: bool,
        rows: &[&R],
        write: WriteRow<'_, R>,
    ) -> serde_json::Result<Arc<Kept>> {
        let old = self.0.lock().find(&key);
        let old = old.filter(|old| old.is_list == is_list);
        if let Some(old) = &old
            && old.rows.len() == rows.len()
            && old.rows.iter().zip(rows).all(|(old, row)| old.is(*row))
        {
            return Ok(old.clone());
        }
        let nothing = Kept::new(is_list, Vec::new(), Vec::new());
        let kept = old.as_deref().unwrap_or(&nothing).change(rows, write)?;
        let kept = Arc::new(kept);
        self.0.lock().keep(key, kept.clone());
        Ok(kept)
    }
}

impl Generations {
    fn find(&mut self, key: &str) -> Option<Arc<Kept>> {
        if let Some(found) = self.newest.get(key) {
            return Some(found.clone());
        }
        let (key, found) = self.older.remove_entry(key)?;
        self.keep(key, found.clone());
        Some(found)
    }

    fn keep(&mut self, key: String, list: Arc<Kept>) {
        let size = list.size();
        if size > KEPT_MAX / 2 {
            self.newest.remove(&key); // it is out of date
            return;
        }
        if self.size + size > KEPT_MAX / 2 || self.newest.len() >= LISTS_MAX / 2 {
            self.older = std::mem::take(&mut self.newest);
            self.size = 0;
        }
        if self.added == SWEEP_AFTER {
            self.sweep();
        }
        self.size += size;
        match self.newest.insert(key, list) {
            Some(replaced) => self.size -= replaced.size(),
            None => self.added += 1,
        }
    }

    /// Drops the lists of which nothing can be used again, such as those of purged jobs. They would
    /// fill all the space in the end.
    fn sweep(&mut self) {
        for lists in [&mut self.newest, &mut self.older] {
            lists.retain(|_, list| list.rows.iter().any(|row| row.identity.strong_count() > 0));
        }
        self.size = self.newest.values().map(|list| list.size()).sum();
        self.added = 0;
    }
}

impl Kept {
    fn new(is_list: bool, rows: Vec<KeptRow>, json: Vec<u8>) -> Self {
        Self {
            rows,
            is_list,
            json: json.into(),
            gzip: OnceLock::new(),
        }
    }

    pub(crate) fn json(&self) -> &Bytes {
        &self.json
    }

    /// The JSON, compressed at the first call.
    pub(crate) fn gzip(&self) -> &Bytes {
        self.gzip.get_or_init(|| {
            let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
            let written = encoder.write_all(&self.json);
            let written = written.and_then(|()| encoder.finish());
            written.expect("memory can be written").into()
        })
    }

    fn size(&self) -> usize {
        self.json.len() + self.rows.len() * size_of::<KeptRow>()
    }

    /// Writes the same with other rows. Those that are in both are copied: at the start and at the end
    /// together, others one by one.
    fn change<R: Row>(&self, rows: &[&R], write: WriteRow<'_, R>) -> serde_json::Result<Self> {
        let is_same = |(old, row): &(&KeptRow, &&R)| old.is(**row);
        let start = self.rows.iter().zip(rows).take_while(is_same).count();
        let (old_rest, rest) = (&self.rows[start..], &rows[start..]);
        let from_end = old_rest.iter().rev().zip(rest.iter().rev());
        let end = from_end.take_while(is_same).count();
        let rest = &rest[..rest.len() - end];
        let old_rest = start..self.rows.len() - end;
        let mut moved = BTreeMap::new();
        if !rest.is_empty() {
            let address = |at: usize| self.rows[at].identity.as_ptr().cast::<()>();
            moved.extend(old_rest.clone().map(|at| (address(at), at)));
        }

        let mut new = Writer {
            rows: Vec::with_capacity(rows.len()),
            json: Vec::with_capacity(self.json.len() + self.json.len() / 16 + 2),
        };
        if self.is_list {
            new.json.push(b'[');
        }
        new.copy(self, 0..start);
        for row in rest {
            match moved.get(&Arc::as_ptr(row.shared()).cast()) {
                Some(at) => new.copy(self, *at..*at + 1),
                None => new.add(*row, write)?,
            }
        }
        new.copy(self, old_rest.end..self.rows.len());
        if self.is_list {
            new.json.push(b']');
        }
        Ok(Self::new(self.is_list, new.rows, new.json))
    }

    /// Where the JSON of a row starts.
    fn start_of(&self, row: usize) -> usize {
        match row {
            0 => usize::from(self.is_list),
            row => self.rows[row - 1].end + 1,
        }
    }
}

/// A list that is being written.
struct Writer {
    rows: Vec<KeptRow>,
    json: Vec<u8>,
}

impl Writer {
    fn separate(&mut self) {
        if !self.rows.is_empty() {
            self.json.push(b',');
        }
    }

    fn copy(&mut self, old: &Kept, rows: std::ops::Range<usize>) {
        let Some(last) = old.rows[rows.clone()].last() else {
            return;
        };
        self.separate();
        let (start, at) = (old.start_of(rows.start), self.json.len());
        self.json.extend_from_slice(&old.json[start..last.end]);
        let moved = old.rows[rows].iter().map(|row| KeptRow {
            identity: row.identity.clone(),
            end: row.end - start + at,
        });
        self.rows.extend(moved);
    }

    fn add<R: Row>(&mut self, row: &R, write: WriteRow<'_, R>) -> serde_json::Result<()> {
        self.separate();
        write(row, &mut self.json)?;
        let identity: Weak<R::Shared> = Arc::downgrade(row.shared());
        self.rows.push(KeptRow {
            identity,
            end: self.json.len(),
        });
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    /// Returns the list's JSON, and how many rows were written for it.
    fn list(kept: &KeptJson, rows: &[Arc<u32>]) -> (String, u32) {
        let written = Cell::new(0);
        let rows: Vec<&Arc<u32>> = rows.iter().collect();
        let json = kept.list("key".to_owned(), &rows, &|row, out| {
            written.set(written.get() + 1);
            serde_json::to_writer(out, &**row)
        });
        let json = String::from_utf8(json.unwrap().json().to_vec()).unwrap();
        (json, written.get())
    }

    #[test]
    fn only_changed_rows_are_written() {
        let kept = KeptJson::default();
        let row = |n: u32| Arc::new(n);
        let mut rows = vec![row(10), row(200), row(3)];
        assert_eq!(list(&kept, &[]), ("[]".to_owned(), 0));
        assert_eq!(list(&kept, &rows), ("[10,200,3]".to_owned(), 3));
        assert_eq!(list(&kept, &rows), ("[10,200,3]".to_owned(), 0));
        rows[1] = row(4000);
        assert_eq!(list(&kept, &rows), ("[10,4000,3]".to_owned(), 1));
        rows.insert(0, row(7));
        assert_eq!(list(&kept, &rows), ("[7,10,4000,3]".to_owned(), 1));
        rows.remove(2);
        assert_eq!(list(&kept, &rows), ("[7,10,3]".to_owned(), 0));
        rows.swap(0, 2);
        rows.push(row(5));
        assert_eq!(list(&kept, &rows), ("[3,10,7,5]".to_owned(), 1));
        assert_eq!(list(&kept, &rows[..1]), ("[3]".to_owned(), 0));
        assert_eq!(list(&kept, &[]), ("[]".to_owned(), 0));
    }

    #[test]
    fn the_json_of_a_row_is_not_used_for_one_at_the_same_address() {
        let kept = KeptJson::default();
        for n in 0..100 {
            assert_eq!(list(&kept, &[Arc::new(n)]), (format!("[{n}]"), 1));
        }
    }

    #[test]
    fn one_object_has_no_brackets() {
        let kept = KeptJson::default();
        for n in [1, 1, 20] {
            let write = |row: &Arc<u32>, out: &mut Vec<u8>| serde_json::to_writer(out, &**row);
            let object = kept.object("key".to_owned(), &Arc::new(n), &write).unwrap();
            assert_eq!(object.json(), n.to_string().as_bytes());
            let mut unpacked = String::new();
            let mut decoder = flate2::read::GzDecoder::new(&object.gzip()[..]);
            std::io::Read::read_to_string(&mut decoder, &mut unpacked).unwrap();
            assert_eq!(unpacked, n.to_string());
        }
    }

    #[test]
    fn the_json_of_deleted_rows_does_not_pile_up() {
        let kept = KeptJson::default();
        let lasting = [Arc::new(1)];
        list(&kept, &lasting);
        for n in 0..500 {
            let write = |row: &Arc<u32>, out: &mut Vec<u8>| serde_json::to_writer(out, &**row);
            kept.object(n.to_string(), &Arc::new(n), &write).unwrap();
        }
        assert!(kept.0.lock().newest.len() <= SWEEP_AFTER + 1);
        assert_eq!(list(&kept, &lasting), ("[1]".to_owned(), 0));
    }

    #[test]
    fn the_size_is_limited() {
        let kept = KeptJson::default();
        let text = "x".repeat(KEPT_MAX / 10);
        let row = Arc::new(1_u32);
        for n in 0..50 {
            let key = format!("{n}");
            let write = |_: &Arc<u32>, out: &mut Vec<u8>| serde_json::to_writer(out, &text);
            kept.object(key, &row, &write).unwrap();
            let kept = kept.0.lock();
            let all = kept.newest.values().chain(kept.older.values());
            assert!(all.map(|list| list.size()).sum::<usize>() <= KEPT_MAX);
            assert!(kept.newest.contains_key(&format!("{n}")));
        }
    }
}
