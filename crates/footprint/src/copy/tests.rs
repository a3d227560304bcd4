mod installing;
mod merging;
mod two_nodes;
