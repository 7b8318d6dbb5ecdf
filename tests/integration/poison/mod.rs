//! Messages that can never be stored must cost none of the good ones.

mod deadly_message;
mod ten_kinds;
